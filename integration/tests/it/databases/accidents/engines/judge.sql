-- Describes a MariaDB database without any dump: the server's checksum of each table, and its catalog.
SET group_concat_max_len = 100000000;
SELECT VERSION(), @@character_set_database, @@collation_database;

SELECT CONCAT('CHECKSUM TABLE ', GROUP_CONCAT('`', table_name, '`'), ' EXTENDED') INTO @checksums
  FROM information_schema.tables WHERE table_schema = DATABASE() AND table_type NOT IN ('VIEW', 'SEQUENCE');
EXECUTE IMMEDIATE @checksums;
SELECT 'tickets', next_not_cached_value, increment, cache_size FROM tickets;
-- The catalog shows `?` for an emoji.
SELECT 'moods', mood, tags, DEFAULT(mood), DEFAULT(tags), DEFAULT(note) FROM moods;

-- Accepted differences: the view and the trigger that no longer work.
SELECT table_name, table_type, engine, auto_increment, table_collation, create_options, table_comment
  FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name <> 'broken';
SELECT table_name, ordinal_position, column_name, column_type, collation_name, is_nullable, column_default, extra,
  generation_expression FROM information_schema.columns WHERE table_schema = DATABASE();
SELECT table_name, index_name, seq_in_index, column_name, non_unique, sub_part, index_type
  FROM information_schema.statistics WHERE table_schema = DATABASE();
SELECT table_name, constraint_name, check_clause FROM information_schema.check_constraints WHERE constraint_schema = DATABASE();
SELECT table_name, constraint_name, unique_constraint_schema, referenced_table_name, update_rule, delete_rule
  FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE();
SELECT table_name, partition_name, partition_expression, partition_description
  FROM information_schema.partitions WHERE table_schema = DATABASE() AND partition_name IS NOT NULL;
SELECT table_name, view_definition, security_type, definer
  FROM information_schema.views WHERE table_schema = DATABASE() AND table_name <> 'broken';
SELECT trigger_name, event_object_table, event_manipulation, action_timing, action_order, action_statement, sql_mode, definer
  FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND trigger_name <> 'broken';
SELECT routine_name, routine_type, dtd_identifier, routine_definition, is_deterministic, sql_mode, definer
  FROM information_schema.routines WHERE routine_schema = DATABASE();
SELECT event_name, event_definition, interval_value, interval_field, starts, status, time_zone, definer
  FROM information_schema.events WHERE event_schema = DATABASE();
