//! The changes that the rules for MySQL make to names, rows and triggers.

use super::Mysql;
use crate::dump::script::STATEMENT_MAX_BYTES;
use crate::dump::{Rules as _, copy};

const MARIADB_10: &str = "10.11.19-MariaDB\t0\n";
const MARIADB_11: &str = "11.8.9-MariaDB\t1\n";
const MYSQL: &str = "8.4.6\t1\n";

/// The text for the client, and the messages for the user.
fn load(server: &str, dump: &str) -> (String, Vec<String>) {
    let mut rules = Mysql::new(server);
    let mut output = Vec::new();
    copy(dump.as_bytes(), &mut rules, &mut output).unwrap();
    (String::from_utf8(output).unwrap(), rules.notices())
}

/// Checks that loading removes each `§`, which stands for the name of the database and a dot, and nothing else.
fn check_qualifiers(introduction: &str, statements: &str) {
    for qualifier in ["shop.", "`shop`."] {
        let (sql, _) = load(MARIADB_10, &format!("{introduction}\n{}", statements.replace('§', qualifier)));
        assert_eq!(sql.trim_start(), statements.replace('§', ""));
    }
}

#[test]
fn name_of_the_dumped_database_is_removed() {
    let statements = "CREATE TABLE §films (id int REFERENCES §actors (id));\nCREATE TABLE roles (id int);\n\
        CREATE VIEW §list AS SELECT §films.id, §title(1), 'shop.films' FROM §films, §roles JOIN §later;\n\
        CREATE TRIGGER §t AFTER INSERT ON §films FOR EACH ROW UPDATE §later SET a = 1;\n\
        INSERT IGNORE INTO §films VALUES ('shop.films');\nSELECT shop.id FROM other.films shop;\n";

    for introduction in ["USE shop;", "CREATE SCHEMA IF NOT EXISTS `shop`;", "-- Host: db    Database: shop"] {
        check_qualifiers(introduction, statements);
    }
}

#[test]
fn table_with_the_name_of_its_database_keeps_its_columns() {
    let statements = "CREATE TABLE shop (address int);\nCREATE TABLE address (id int);\n\
        CREATE VIEW v AS SELECT shop.address, §shop.address, YEAR(shop.at) FROM §shop JOIN §address ON shop.id;\n";

    check_qualifiers("USE shop;", statements);
}

#[test]
fn default_uses_the_sequence_of_its_own_database() {
    let statements = "CREATE SEQUENCE `ids`;\nCREATE TABLE `a` (`id` int DEFAULT nextval(§`ids`));\n";

    check_qualifiers("-- Host: db    Database: clone", statements);
}

#[test]
fn current_rows_of_versioned_tables_stay_current_in_other_versions() {
    let dump = |end: &str| {
        let long = "),(''\n".repeat(STATEMENT_MAX_BYTES / 2);
        let own = "'2038-01-19 03:14:07.999999'";
        format!(
            "CREATE TABLE `a` (`b` text, KEY `b` (`b`(9))) WITH SYSTEM VERSIONING;\nLOCK TABLES `a` WRITE;\n\
             /*!40000 ALTER TABLE `a` DISABLE KEYS */;\n\
             INSERT INTO `a` (`b`, row_start, row_end) VALUES ('{long}','2020-01-01','{end}'),\n\
             ({own},'2020-01-01','{end}'),(CONCAT(1, 2, {own}),'2020-01-01','2021-01-01');\n\
             CREATE TABLE `c` (`to` timestamp(6) GENERATED ALWAYS AS ROW END, `d` timestamp(6));\n\
             INSERT INTO `c` VALUES ('{end}',{own});\n"
        )
    };
    let old = dump("2038-01-19 03:14:07.999999");
    let new = dump("2106-02-07 06:28:15.999999");

    // `assert_eq` would print megabytes.
    assert!(load(MARIADB_11, &old).0 == new);
    assert!(load(MARIADB_10, &new).0 == old);
    assert!(load(MARIADB_10, &old).0 == old);
}

#[test]
fn mysql_computes_generated_columns_itself() {
    let table =
        "CREATE TABLE `a` (`b` int DEFAULT (CAST(1 AS CHAR)), `c` text GENERATED ALWAYS AS (f(`b`,1)), `d` int);\n";
    let dump = format!("{table}INSERT INTO `a` VALUES (1,'x,\n)',2),(-3,NULL,4);\n");
    let altered = format!("{table}ALTER TABLE `a` DROP `c`;\nINSERT INTO `a` VALUES (1,2);\n");

    assert_eq!(load(MYSQL, &dump).0, format!("{table}INSERT INTO `a` VALUES (1,DEFAULT\n,2),(-3,DEFAULT,4);\n"));
    assert_eq!(load(MYSQL, &altered).0, altered);
    assert_eq!(load(MARIADB_10, &dump).0, dump);
}

#[test]
fn only_a_trigger_that_uses_a_lost_column_is_left_out() {
    let working = "CREATE TABLE `a` (`Price` int, `b$c` int);\n\
        CREATE TRIGGER fine BEFORE UPDATE ON a FOR EACH ROW SET new.price = OLD.b$c + LENGTH('NEW.gone');\n\
        CREATE TRIGGER other BEFORE UPDATE ON b FOR EACH ROW SET NEW.gone = 1;\n";

    let (sql, notices) =
        load(MYSQL, &format!("{working}CREATE TRIGGER t AFTER DELETE ON `a` FOR EACH ROW DO OLD.gone;"));

    assert_eq!(sql, working);
    assert_eq!(notices, ["left out the trigger `t`, which no longer works: `a` has no column `gone`"]);
}

#[test]
fn table_that_uses_a_sequence_is_not_locked() {
    let table = "CREATE TABLE `a` (`id` int DEFAULT nextval(`ids`));\n";

    assert_eq!(load(MARIADB_10, &format!("{table}LOCK TABLES `a` WRITE;")).0, table);
}

#[test]
fn checks_stay_on_for_a_dump_that_only_adds_rows() {
    let start = "SET @OLD_FOREIGN_KEY_CHECKS=@@FOREIGN_KEY_CHECKS, FOREIGN_KEY_CHECKS=0;\n";
    let has_checks =
        |rest: &str| !load(MARIADB_10, &format!("{start}{rest}")).0.contains("check_constraint_checks = 0");

    assert!(has_checks("INSERT INTO a VALUES (1);"));
    assert!(!has_checks("CREATE TABLE a (b int);"));
}
