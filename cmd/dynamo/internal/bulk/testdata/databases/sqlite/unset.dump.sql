PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE unset (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO unset VALUES(1,'Ann',9.5,'2024-01-02',NULL);
COMMIT;
