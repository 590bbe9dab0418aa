PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE backslash (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO backslash VALUES(1,'Ann',9.5,'2024-01-02','CORP\bob');
COMMIT;
