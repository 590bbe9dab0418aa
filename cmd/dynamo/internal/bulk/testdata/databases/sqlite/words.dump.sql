PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE words (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO words VALUES(1,'NULL',9.5,NULL,'');
INSERT INTO words VALUES(2,'Ann',NULL,'2024-01-02','\N');
COMMIT;
