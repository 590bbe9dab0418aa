PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE breaks (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO breaks VALUES(1,'Ann',9.5,'2024-01-02',replace('Flat 2\nMain Street','\n',char(10)));
INSERT INTO breaks VALUES(2,'Bob',1.5,'2024-01-03','x');
COMMIT;
