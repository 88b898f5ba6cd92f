-- Second procedure. The statements from here on can be applied to a schema that has only the objects above.
--
-- It executes a batch as lock_execute_v1 does, on the same rows, with these differences:
--
-- * It waits for the disk and the standbys only if a crash must not undo the batch. So a waiter does not lock a stripe
--   for the duration of a commit.
-- * An extension does not lock the stripe. The row lock orders it with the DELETE by which an acquire takes over.
--
-- A batch has only extensions, or has none and is sorted by stripe. The outcome 4 asks to send an extension again.
CREATE OR REPLACE PROCEDURE @schema@.lock_execute_v2(
    _operations text[], _stripes integer[], _names bytea[], _owners text[], _are_shared boolean[], _flags boolean[],
    _ttls bigint[], _tokens bigint[], _abouts bytea[], _sweep boolean, _timeout text, INOUT _results bigint[]
) LANGUAGE plpgsql AS @quote@
DECLARE
    _ignored text;
    _now timestamptz;
    _result bigint[];
    _was_held boolean;
    _is_watched boolean;
    _expires_at timestamptz;
    _is_durable boolean := false;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    END IF;
    _ignored := concat(
        -- A process that waits for a lock does not notice that its client has given up.
        set_config('lock_timeout', _timeout, true),
        -- The statistics of these tables are always out of date.
        set_config('plan_cache_mode', 'force_generic_plan', true),
        set_config('enable_seqscan', 'off', true)
    );
    -- The other operations read all rows of a lock. Under an old snapshot, a bitmap scan passes the dead ones several
    -- times faster than an index scan. But only an index scan marks those that no snapshot needs, so that later scans
    -- skip them, and so some requests start with one.
    IF NOT _operations <@ '{release, extend}' THEN
        IF random() < 0.05 THEN
            _ignored := set_config('enable_bitmapscan', 'off', true);
            PERFORM FROM @schema@.lock_claims WHERE name = ANY (_names);
        END IF;
        _ignored := concat(set_config('enable_bitmapscan', 'on', true), set_config('enable_indexscan', 'off', true));
    END IF;
    -- All stripes come first, so that no holder's row is locked while the batch waits for one.
    FOR i IN 1..cardinality(_operations) LOOP
        -- A watch needs the stripe only if it requests notifications from other claims.
        IF _operations[i] IN ('acquire', 'release', 'force-release') OR (_flags[i] AND _operations[i] <> 'loss') THEN
            _ignored := pg_advisory_xact_lock(1819239275, _stripes[i]);
        END IF;
    END LOOP;
    FOR i IN 1..cardinality(_operations) LOOP
        _now := clock_timestamp();
        IF _operations[i] = 'acquire' THEN
            _result := @schema@.lock_acquire(
                _stripes[i], _names[i], _owners[i], _now, _ttls[i] * interval '1 microsecond', _are_shared[i],
                _flags[i], _tokens[i], _abouts[i]
            );
            _is_durable := _is_durable OR _result[1] = 1;
        ELSIF _operations[i] = 'release' THEN
            DELETE FROM @schema@.lock_claims WHERE name = _names[i] AND owner = _owners[i] AND ticket IS NOT NULL
            RETURNING token IS NOT NULL AND expires_at > _now, is_watched, expires_at
            INTO _was_held, _is_watched, _expires_at;
            _result := CASE WHEN _was_held THEN '{1, 0, 0, 0}'::bigint[] ELSE '{0, 0, 0, 0}' END;
            -- If a crash undoes the release, the row blocks the lock until it expires.
            _is_durable := _is_durable OR _flags[i] OR (FOUND AND _expires_at > _now + interval '1 minute');
            IF _is_watched THEN
                _ignored := set_config('enable_indexscan', 'off', true);
                PERFORM @schema@.lock_notify(_stripes[i], _names[i], _now);
            END IF;
            IF _flags[i] THEN
                PERFORM @schema@.lock_add_tombstone(_names[i], _owners[i], _now);
            END IF;
        ELSIF _operations[i] = 'extend' THEN
            -- Only the first one may wait for a row, so the batch cannot be in a deadlock.
            _result := NULL;
            IF i > 1 THEN
                PERFORM FROM @schema@.lock_claims WHERE name = _names[i] AND owner = _owners[i] FOR UPDATE SKIP LOCKED;
                IF NOT FOUND THEN
                    PERFORM FROM @schema@.lock_claims WHERE name = _names[i] AND owner = _owners[i];
                    _result := CASE WHEN FOUND THEN '{4, 0, 0, 0}'::bigint[] ELSE '{0, 0, 0, 0}' END;
                END IF;
            END IF;
            _result := coalesce(
                _result, @schema@.lock_extend(_names[i], _owners[i], _now, _ttls[i] * interval '1 microsecond')
            );
            _is_durable := true;
        ELSIF _operations[i] = 'force-release' THEN
            _result := @schema@.lock_force_release(_stripes[i], _names[i], _owners[i], _now, _tokens[i]);
            _is_durable := true;
        ELSE
            _result := @schema@.lock_watch(_operations[i], _names[i], _owners[i], _now, _are_shared[i], _flags[i]);
        END IF;
        _results := _results || _result;
    END LOOP;

    -- The sweep comes last and waits for no lock, so it cannot deadlock.
    IF _sweep THEN
        _ignored := set_config('enable_seqscan', 'on', true);
        DELETE FROM @schema@.lock_claims WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM @schema@.lock_claims WHERE expires_at <= _now LIMIT 50000 FOR UPDATE SKIP LOCKED
        ));
    END IF;
    _ignored := CASE WHEN _is_durable THEN concat(
        CASE WHEN current_setting('synchronous_commit') NOT IN ('on', 'remote_apply')
            THEN set_config('synchronous_commit', 'on', true) END,
        -- Only a warning reports that the wait for a standby was cancelled.
        CASE WHEN current_setting('client_min_messages') NOT IN ('notice', 'warning')
            THEN set_config('client_min_messages', 'warning', true) END
    ) ELSE set_config('synchronous_commit', 'off', true) END;
    COMMIT;
END
@quote@;
