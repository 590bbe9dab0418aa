PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE plain (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO plain VALUES(1,'Ann Lee',9.5,'2024-01-02','Köln');
INSERT INTO plain VALUES(2,'O''Neil',-3.25,'1999-12-31','a, b');
COMMIT;
