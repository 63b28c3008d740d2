-- One of each kind of object that an application can create.
ALTER DATABASE CHARACTER SET latin1 COLLATE latin1_german2_ci;
CREATE SEQUENCE tickets START WITH 40 NOCACHE;
CREATE TABLE orders (
  id int AUTO_INCREMENT PRIMARY KEY, price int CHECK (price > 0), doubled int AS (2 * price) STORED, half int AS (price DIV 2),
  name text CHARACTER SET utf8mb4, western varchar(9), secret int INVISIBLE DEFAULT 7, bytes blob, flags bit(3), place point,
  document json, at timestamp(6) NULL, FULLTEXT (name)) COMMENT 'it''s; here';
CREATE TABLE parts (id int, CONSTRAINT whole FOREIGN KEY (id) REFERENCES orders (id) ON DELETE CASCADE);
CREATE TABLE events (day int) PARTITION BY RANGE (day) (PARTITION early VALUES LESS THAN (10), PARTITION late VALUES LESS THAN MAXVALUE);
CREATE TABLE `Odd; name` (a int) ENGINE MyISAM;
CREATE TABLE versions (a int) WITH SYSTEM VERSIONING;
CREATE FUNCTION twice(a int) RETURNS int DETERMINISTIC RETURN 2 * a;
CREATE PROCEDURE rest(word varchar(9)) SELECT word;
-- They do not run in the order of their names.
CREATE TRIGGER plus BEFORE INSERT ON orders FOR EACH ROW SET NEW.price = NEW.price + 1;
CREATE TRIGGER multiply BEFORE INSERT ON orders FOR EACH ROW SET NEW.price = NEW.price * 3;
CREATE VIEW prices AS SELECT price FROM orders;
CREATE VIEW doubled AS SELECT twice(price) AS price FROM prices;
CREATE EVENT yearly ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DELETE FROM events;
INSERT INTO orders (price, name, western, secret, bytes, flags, place, document, at)
  VALUES (1, '日本 🙂\r\n', 'Zoë', 8, 0x00ff, b'101', POINT(1, 2), '{"a": 1}', NOW(6));
INSERT INTO parts VALUES (1);
INSERT INTO events VALUES (1), (NEXTVAL(tickets));
INSERT INTO versions VALUES (1);
UPDATE versions SET a = 2;
CREATE TABLE gone (a int);
CREATE VIEW broken AS SELECT a FROM gone;
DROP TABLE gone;
