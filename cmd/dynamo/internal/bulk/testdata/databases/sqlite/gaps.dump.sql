PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE gaps (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO gaps VALUES(1,'Ann',9.5,'2024-01-02','');
INSERT INTO gaps VALUES(2,NULL,NULL,NULL,'x');
INSERT INTO gaps VALUES(3,'Zoë',0.25,'2024-03-04',NULL);
COMMIT;
