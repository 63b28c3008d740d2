-- An ordinary and a partitioned table, whose sum is zero at every moment.
CREATE TABLE checking AS SELECT 0 AS balance;
CREATE TABLE savings (amount int, slot int) PARTITION BY HASH (slot);
CREATE TABLE even_savings PARTITION OF savings FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE odd_savings PARTITION OF savings FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO savings VALUES (0, 0);

-- Each transfer also moves the row, usually to the other partition.
CREATE PROCEDURE transfer() LANGUAGE plpgsql AS $$ BEGIN
  LOOP
    UPDATE checking SET balance = balance - 1;
    UPDATE savings SET amount = amount + 1, slot = slot + 1;
    COMMIT;
    PERFORM pg_sleep(0.002);
  END LOOP;
END $$;
