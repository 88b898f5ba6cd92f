-- Watermarks. The statements from here on can be applied to a schema that has only the objects above.
CREATE TABLE @schema@.lock_watermarks (
    name bytea PRIMARY KEY, -- UTF-8, whatever the database's encoding
    value bigint NOT NULL CHECK (value BETWEEN 1 AND 9007199254740991)
);

-- Raises a watermark and returns its value, or deletes it if _value is NULL. It commits as lock_execute_v1 does.
CREATE PROCEDURE @schema@.lock_write_watermark_v1(_name bytea, _timeout text, INOUT _value bigint)
LANGUAGE plpgsql AS @quote@
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    END IF;
    IF current_setting('synchronous_commit') NOT IN ('on', 'remote_apply') THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    PERFORM set_config('client_min_messages', 'warning', true), set_config('lock_timeout', _timeout, true);
    IF _value IS NULL THEN
        DELETE FROM @schema@.lock_watermarks WHERE name = _name;
    ELSE
        -- This writes even if the value is unchanged, so that a retry also waits for the synchronous standbys.
        INSERT INTO @schema@.lock_watermarks AS stored VALUES (_name, _value)
        ON CONFLICT (name) DO UPDATE SET value = greatest(stored.value, excluded.value) RETURNING value INTO _value;
    END IF;
    COMMIT;
END
@quote@;
