PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE digits (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO digits VALUES(1,'3.10',9.5,'2024-01-02','5550100');
INSERT INTO digits VALUES(2,'3.9',1.5,'2024-01-03','5550101');
COMMIT;
