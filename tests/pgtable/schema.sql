CREATE TABLE records (kind TEXT, name TEXT, version TEXT, record TEXT, PRIMARY KEY (kind, name));
CREATE VIEW clock AS SELECT (extract(epoch FROM now()) * 1000000)::BIGINT AS micros;
