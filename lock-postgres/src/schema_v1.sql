-- One row per claim: a holder, a waiter, or a tombstone that rejects a delayed request.
CREATE TABLE @schema@.lock_claims (
    name bytea NOT NULL, -- UTF-8, whatever the database's encoding
    owner text COLLATE "C" NOT NULL,
    expires_at timestamptz NOT NULL,
    ticket bigint, -- the order of arrival; NULL for a tombstone
    token bigint, -- NULL unless the claim holds the lock
    is_shared boolean NOT NULL DEFAULT false,
    is_watched boolean NOT NULL DEFAULT false, -- whether its removal sends notifications
    about bytea,
    PRIMARY KEY (name, owner)
) WITH (
    autovacuum_vacuum_scale_factor = 0,
    autovacuum_vacuum_threshold = 1000,
    vacuum_truncate = false -- truncation would block all lock operations
);

-- The highest ticket or fencing token of each stripe. Clients hash each name to one of 1024 stripes.
CREATE TABLE @schema@.lock_stripes (
    stripe integer PRIMARY KEY,
    counter bigint NOT NULL
) WITH (fillfactor = 20);

CREATE FUNCTION @schema@.lock_schema_version() RETURNS integer LANGUAGE sql AS 'SELECT 1';

-- Returns the holders and the earlier waiters that conflict with a claim. Without a ticket, all waiters are earlier.
CREATE FUNCTION @schema@.lock_blockers(_name bytea, _ticket bigint, _is_shared boolean, _now timestamptz)
RETURNS SETOF @schema@.lock_claims LANGUAGE sql STABLE AS @quote@
    SELECT * FROM @schema@.lock_claims
    WHERE name = _name AND expires_at > _now AND NOT (is_shared AND _is_shared)
        AND (token IS NOT NULL OR ticket < coalesce(_ticket, 9223372036854775807))
@quote@;

-- Notifies the watchers of a stripe, and each waiter for the lock that nothing blocks.
CREATE FUNCTION @schema@.lock_notify(_stripe integer, _name bytea, _now timestamptz)
RETURNS void LANGUAGE plpgsql AS @quote@
DECLARE
    _waiter record;
BEGIN
    PERFORM pg_notify('fencelock', _stripe::text);
    FOR _waiter IN
        SELECT owner, ticket, is_shared FROM @schema@.lock_claims
        WHERE name = _name AND expires_at > _now AND token IS NULL AND ticket IS NOT NULL ORDER BY ticket
    LOOP
        EXIT WHEN EXISTS (SELECT FROM @schema@.lock_blockers(_name, _waiter.ticket, _waiter.is_shared, _now));
        PERFORM pg_notify('fencelock', _waiter.owner);
    END LOOP;
END
@quote@;

-- Adds a tombstone, unless the owner has a row. Returns whether it did.
CREATE FUNCTION @schema@.lock_add_tombstone(_name bytea, _owner text, _now timestamptz)
RETURNS boolean LANGUAGE plpgsql AS @quote@
BEGIN
    INSERT INTO @schema@.lock_claims (name, owner, expires_at) VALUES (_name, _owner, _now + interval '15 minutes')
    ON CONFLICT DO NOTHING;
    RETURN FOUND;
END
@quote@;

-- The next five functions are the operations. Each returns {outcome, token, remaining microseconds, ticket}. The
-- outcome is 1 for success, 0 for a refusal, 2 for a claim that was released, and 3 if no higher token exists.

CREATE FUNCTION @schema@.lock_acquire(
    _stripe integer, _name bytea, _owner text, _now timestamptz, _ttl interval, _is_shared boolean,
    _may_queue boolean, _above bigint, _about bytea
) RETURNS bigint[] LANGUAGE plpgsql AS @quote@
DECLARE
    _own record;
    _ticket bigint;
    _next bigint;
    _refusal bigint[];
BEGIN
    PERFORM FROM @schema@.lock_claims WHERE name = _name LIMIT 1;
    IF FOUND THEN
        -- An expired row must not become valid again if the clock is set back.
        DELETE FROM @schema@.lock_claims WHERE name = _name AND expires_at <= _now;
        UPDATE @schema@.lock_claims SET expires_at = greatest(expires_at, _now + _ttl)
        WHERE name = _name AND owner = _owner RETURNING ticket, token, expires_at INTO _own;
        IF _own.token IS NOT NULL THEN
            RETURN ARRAY[1, _own.token, extract(epoch FROM _own.expires_at - _now) * 1e6, 0];
        ELSIF FOUND AND _own.ticket IS NULL THEN
            RETURN '{2, 0, 0, 0}';
        END IF;
        _ticket := _own.ticket;
        SELECT ARRAY[0, coalesce(max(token), 0), extract(epoch FROM max(expires_at) - _now) * 1e6] INTO _refusal
        FROM @schema@.lock_blockers(_name, _ticket, _is_shared, _now) HAVING count(*) > 0;
        IF FOUND AND (_ticket IS NOT NULL OR NOT _may_queue) THEN
            RETURN _refusal || coalesce(_ticket, 0);
        END IF;
    END IF;

    -- The counter survives a crash and a backward jump of the clock. The clock survives a loss of the counter.
    INSERT INTO @schema@.lock_stripes AS stripes
    VALUES (_stripe, greatest(date_part('epoch', _now) * 1e6, _above + 1))
    ON CONFLICT (stripe) DO UPDATE SET counter = greatest(stripes.counter + 1, excluded.counter)
    WHERE stripes.counter < 9007199254740991 RETURNING counter INTO _next;
    IF NOT FOUND THEN
        RETURN '{3, 0, 0, 0}';
    ELSIF _ticket IS NULL THEN
        INSERT INTO @schema@.lock_claims (name, owner, expires_at, ticket, token, is_shared, about)
        VALUES (_name, _owner, _now + _ttl, _next, CASE WHEN _refusal IS NULL THEN _next END, _is_shared, _about);
    ELSE
        UPDATE @schema@.lock_claims SET token = _next, about = _about WHERE name = _name AND owner = _owner;
    END IF;
    RETURN CASE WHEN _refusal IS NULL THEN ARRAY[1, _next, date_part('epoch', _ttl) * 1e6, 0]::bigint[]
        ELSE _refusal || _next END;
END
@quote@;

CREATE FUNCTION @schema@.lock_extend(_name bytea, _owner text, _now timestamptz, _ttl interval)
RETURNS bigint[] LANGUAGE plpgsql AS @quote@
DECLARE
    _result bigint[];
BEGIN
    UPDATE @schema@.lock_claims SET expires_at = greatest(expires_at, _now + _ttl)
    WHERE name = _name AND owner = _owner AND token IS NOT NULL AND expires_at > _now
    RETURNING ARRAY[1, token, extract(epoch FROM expires_at - _now) * 1e6, 0] INTO _result;
    RETURN coalesce(_result, '{0, 0, 0, 0}');
END
@quote@;

CREATE FUNCTION @schema@.lock_release(
    _stripe integer, _name bytea, _owner text, _now timestamptz, _needs_tombstone boolean
) RETURNS bigint[] LANGUAGE plpgsql AS @quote@
DECLARE
    _was_held boolean;
    _is_watched boolean;
BEGIN
    DELETE FROM @schema@.lock_claims WHERE name = _name AND owner = _owner AND ticket IS NOT NULL
    RETURNING token IS NOT NULL AND expires_at > _now, is_watched INTO _was_held, _is_watched;
    IF _is_watched THEN
        PERFORM @schema@.lock_notify(_stripe, _name, _now);
    END IF;
    IF _needs_tombstone THEN
        PERFORM @schema@.lock_add_tombstone(_name, _owner, _now);
    END IF;
    RETURN CASE WHEN _was_held THEN '{1, 0, 0, 0}'::bigint[] ELSE '{0, 0, 0, 0}' END;
END
@quote@;

-- Ends the grant with the token _only, or all grants if that is 0. A copy of the request changes nothing.
CREATE FUNCTION @schema@.lock_force_release(_stripe integer, _name bytea, _request text, _now timestamptz, _only bigint)
RETURNS bigint[] LANGUAGE plpgsql AS @quote@
DECLARE
    _holder text;
BEGIN
    IF @schema@.lock_add_tombstone(_name, _request, _now) THEN
        FOR _holder IN
            DELETE FROM @schema@.lock_claims
            WHERE name = _name AND token IS NOT NULL AND _only IN (0, token) AND expires_at > _now RETURNING owner
        LOOP
            PERFORM pg_notify('fencelock', _holder);
        END LOOP;
        IF FOUND THEN
            PERFORM @schema@.lock_notify(_stripe, _name, _now);
            RETURN '{1, 0, 0, 0}';
        END IF;
    END IF;
    RETURN '{0, 0, 0, 0}';
END
@quote@;

-- Succeeds if the event that a watch waits for has occurred. Otherwise, if the client listens, requests notifications.
CREATE FUNCTION @schema@.lock_watch(
    _event text, _name bytea, _owner text, _now timestamptz, _is_shared boolean, _is_listening boolean
) RETURNS bigint[] LANGUAGE plpgsql AS @quote@
DECLARE
    _own record;
    _watched text[];
    _has_occurred boolean;
BEGIN
    SELECT ticket, token INTO _own FROM @schema@.lock_claims
    WHERE name = _name AND owner = _owner AND expires_at > _now;
    IF _event = 'loss' THEN
        _has_occurred := _own.token IS NULL;
    ELSIF _event = 'holder' THEN
        _watched := ARRAY(
            SELECT owner FROM @schema@.lock_claims
            WHERE name = _name AND token IS NOT NULL AND expires_at > _now ORDER BY token LIMIT 1
        );
        _has_occurred := coalesce(_watched[1], '') <> _owner;
    ELSE
        SELECT count(*) = 0 OR _own.token IS NOT NULL OR (_event = 'turn' AND _own.ticket IS NULL),
            array_agg(owner) FILTER (WHERE NOT is_watched)
        INTO _has_occurred, _watched FROM @schema@.lock_blockers(_name, _own.ticket, _is_shared, _now);
    END IF;
    IF _is_listening AND NOT _has_occurred THEN
        UPDATE @schema@.lock_claims SET is_watched = true
        WHERE name = _name AND owner = ANY (_watched) AND NOT is_watched;
    END IF;
    RETURN ARRAY[_has_occurred::integer, 0, 0, 0];
END
@quote@;

-- Executes a batch of operations, sorted by stripe, in one durable transaction.
--
-- As a procedure it can select its isolation level. It also commits by itself, so a client that is partitioned in the
-- middle of a request cannot leave a transaction open.
CREATE PROCEDURE @schema@.lock_execute_v1(
    _operations text[], _stripes integer[], _names bytea[], _owners text[], _are_shared boolean[], _flags boolean[],
    _ttls bigint[], _tokens bigint[], _abouts bytea[], _sweep boolean, _timeout text, INOUT _results bigint[]
) LANGUAGE plpgsql AS @quote@
DECLARE
    _ignored text;
    _now timestamptz;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    END IF;
    _ignored := concat(
        CASE WHEN current_setting('synchronous_commit') NOT IN ('on', 'remote_apply')
            THEN set_config('synchronous_commit', 'on', true) END,
        -- Only a warning reports that the wait for a standby was cancelled.
        set_config('client_min_messages', 'warning', true),
        -- A process that waits for a lock does not notice that its client has given up.
        set_config('lock_timeout', _timeout, true),
        -- The statistics of these tables are always out of date, and only index scans skip dead rows cheaply.
        set_config('enable_seqscan', 'off', true),
        set_config('enable_bitmapscan', 'off', true),
        set_config('plan_cache_mode', 'force_generic_plan', true)
    );
    FOR i IN 1..cardinality(_operations) LOOP
        _ignored := pg_advisory_xact_lock(1819239275, _stripes[i]);
        _now := clock_timestamp();
        IF _operations[i] = 'acquire' THEN
            _results := _results || @schema@.lock_acquire(
                _stripes[i], _names[i], _owners[i], _now, _ttls[i] * interval '1 microsecond', _are_shared[i],
                _flags[i], _tokens[i], _abouts[i]
            );
        ELSIF _operations[i] = 'release' THEN
            _results := _results || @schema@.lock_release(_stripes[i], _names[i], _owners[i], _now, _flags[i]);
        ELSIF _operations[i] = 'extend' THEN
            _results := _results
                || @schema@.lock_extend(_names[i], _owners[i], _now, _ttls[i] * interval '1 microsecond');
        ELSIF _operations[i] = 'force-release' THEN
            _results := _results || @schema@.lock_force_release(_stripes[i], _names[i], _owners[i], _now, _tokens[i]);
        ELSE
            _results := _results
                || @schema@.lock_watch(_operations[i], _names[i], _owners[i], _now, _are_shared[i], _flags[i]);
        END IF;
    END LOOP;
    -- The sweep comes last and waits for no lock, so it cannot deadlock.
    IF _sweep THEN
        _ignored := set_config('enable_seqscan', 'on', true);
        DELETE FROM @schema@.lock_claims WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM @schema@.lock_claims WHERE expires_at <= _now LIMIT 50000 FOR UPDATE SKIP LOCKED
        ));
    END IF;
    COMMIT;
END
@quote@;
