PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE escapes (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);
INSERT INTO escapes VALUES(1,'CORP\bob',NULL,'2024-01-02','');
INSERT INTO escapes VALUES(2,'"Heroes"',1.5,NULL,'a	b, c|d');
INSERT INTO escapes VALUES(3,'12"',2.5,'2024-01-03',replace(replace('Flat 2\nMain Street\r\nTown','\r',char(13)),'\n',char(10)));
INSERT INTO escapes VALUES(4,' C:\new\',3.5,'2024-01-04',NULL);
COMMIT;
