CREATE TABLE orders (id integer PRIMARY KEY, paid integer NOT NULL DEFAULT 0);

-- Without a unique constraint, so that a request that is applied twice has two rows.
CREATE TABLE payments (request integer NOT NULL, commit_millis integer NOT NULL);
CREATE INDEX ON payments (request);

-- Delays the COMMIT, as a slow disk or standby does. The advisory lock shows the test which commit is in flight.
CREATE FUNCTION delay_commit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(NEW.request);
    PERFORM pg_sleep(NEW.commit_millis / 1000.0);
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER delay_commit AFTER INSERT ON payments DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.commit_millis > 0) EXECUTE FUNCTION delay_commit();
