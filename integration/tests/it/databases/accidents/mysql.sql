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
INSERT INTO `Odd; name` VALUES (1);
INSERT INTO events VALUES (1), (NEXTVAL(tickets));
INSERT INTO versions VALUES (1);
UPDATE versions SET a = 2;
CREATE TABLE gone (a int);
CREATE VIEW broken AS SELECT a FROM gone;
DROP TABLE gone;
CREATE TABLE aria (a int) ENGINE Aria PAGE_CHECKSUM 1 SELECT 1 AS a;
CREATE TABLE memory (a int) ENGINE MEMORY SELECT 1 AS a;
CREATE TABLE numbered (id int DEFAULT NEXTVAL(tickets), next int DEFAULT (NEXTVAL(tickets) + 1)) WITH SYSTEM VERSIONING;
INSERT INTO numbered VALUES ();

-- Values that are easily changed on their way through text.
SET sql_mode = '';
CREATE TABLE exact (
  single float, scaled float(9, 2), twice double, exact decimal(65, 30), flags bit(64), day date NOT NULL, year year, span time(6),
  word varchar(9), seven varchar(9) CHARACTER SET ascii, japanese varchar(9) CHARACTER SET cp932, wide char(3) CHARACTER SET utf16,
  bytes varbinary(256), choice enum('2', '1', 'NULL'), choices set('ä', 'b'), address inet6, id uuid);
INSERT INTO exact VALUES
  (1234567, 1234567.89, 0.1e0 + 0.2e0, 1 / 3, ~0, '0000-00-00', 0, '-838:59:59', 'NULL', 0x41e9, 0x8790ed40815f, 'a\\',
   (SELECT UNHEX(GROUP_CONCAT(LPAD(HEX(seq), 2, '0') SEPARATOR '')) FROM seq_0_to_255), '1', 'ä,b', '::1', UUID()),
  (3.4028234e38, 0.1, 4.9e-324, -1e34, 0, '2020-02-00', 2155, 0, '\t\n\0\\\'x', '', '', '', 0xe25c27, 'NULL', '', NULL, NULL),
  (1.4e-45, NULL, -1.7976931348623157e308, NULL, NULL, '2020-01-01', NULL, NULL, NULL, NULL, NULL, NULL, '', 'none', NULL, NULL, NULL),
  (52.520048, NULL, 1e-15 / 3, NULL, NULL, '2020-01-01', NULL, NULL, 'end ', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
CREATE TABLE moods (mood enum('👍', '👎', 'it''s (?)', '') DEFAULT '👎', tags set('a', '🙂') DEFAULT 'a,🙂', note varchar(9) DEFAULT '🙂''?')
  COLLATE utf8mb4_bin;
INSERT INTO moods VALUES ('👍', '🙂', ''), (DEFAULT, DEFAULT, DEFAULT), (3, 1, '');

-- What a server keeps, but would not accept again.
CREATE TABLE aged (price int CHECK (price > 0), note text);
SET STATEMENT check_constraint_checks = 0 FOR INSERT INTO aged VALUES (-1, '');
CREATE TRIGGER broken AFTER DELETE ON aged FOR EACH ROW SET @note = OLD.note;
ALTER TABLE aged DROP note;
