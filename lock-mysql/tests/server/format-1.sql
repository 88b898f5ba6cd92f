CREATE TABLE fencelock_records (
    kind VARBINARY(16) NOT NULL,
    name VARBINARY(512) NOT NULL,
    version VARBINARY(32) NOT NULL,
    record MEDIUMBLOB NOT NULL,
    held_until BIGINT UNSIGNED NOT NULL,
    delete_after BIGINT UNSIGNED,
    PRIMARY KEY (kind, name),
    KEY (delete_after)
) ENGINE = InnoDB;
INSERT INTO fencelock_records VALUES
('lock', 'Orders/4711', '11111111111111111111111111111111', '{"format":1,"name":"Orders/4711","nonce":"11111111111111111111111111111111","written":1767225600000000,"highest":1767225600000000,"holders":[{"owner":"22222222222222222222222222222222","shared":false,"token":1767225600000000,"deadline":1767225900000001,"about":""}],"waiter":null}', 1767225900000001, 1767227400000000),
('watermark', 'Orders/4711', '11111111111111111111111111111111', '{"format":1,"name":"Orders/4711","nonce":"11111111111111111111111111111111","written":1767225600000000,"highest":42,"holders":[],"waiter":null}', 0, NULL);
