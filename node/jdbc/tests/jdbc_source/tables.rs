//! Which tables are read, by which task, and in what portions.

use crate::jdbc_source::site::{ALL, Engine, Site, assert_contains, each, pairs, sorted};

fn fill(site: &Site, tables: &[&str]) {
    for table in tables {
        site.create(table);
        site.sql(&format!("INSERT INTO {table} (v) VALUES ('x')"));
    }
}

#[test]
fn filters_select_the_tables() {
    each(ALL, |db| {
        let site = Site::new(db);
        fill(&site, &["users", "orders", "other"]);
        site.sql("CREATE VIEW seen AS SELECT * FROM users");
        let qualified = site.pick("\"public\".\"orders\"", &format!("{}.orders", site.name()), "orders").to_owned();
        let cases = [
            (format!("table.whitelist=users, {qualified}"), vec!["db-orders", "db-users"]),
            ("table.blacklist=users".to_owned(), vec!["db-orders", "db-other"]),
            ("table.include.list=.*o(rd|th).*\ntable.exclude.list=.*other".to_owned(), vec!["db-orders"]),
            ("table.types=VIEW\nincrementing.column.name=id".to_owned(), vec!["db-seen"]),
        ];
        each(cases, |(keys, topics)| {
            let mut run = site.run(&format!("mode=incrementing\ntopic.prefix=db-\n{keys}"));
            assert_eq!(run.read(topics.len()).linger().topics(), topics);
        });
    });
}

#[test]
fn no_table_is_read_by_two_tasks_while_tables_come_and_go() {
    each(pairs(&ALL, &["", "table.whitelist=a,b,c,public.c,d,e,f"]), |(db, keys)| {
        let site = Site::new(db);
        fill(&site, &["b", "c", "d", "e"]);
        let mut runs = [0, 1].map(|index| {
            let mut run = site.run(&format!("mode=incrementing\n{keys}"));
            run.context.index = index;
            run.context.count = 2;
            run
        });
        let mut read = |rows: usize| {
            let [first, second] = &mut runs;
            first.until(|first| second.poll().is_ok() && first.count() + second.count() >= rows);
        };
        read(4);
        site.sql("DROP TABLE b");
        fill(&site, &["a", "f"]);
        read(6);
        let topics: Vec<_> = runs.iter_mut().flat_map(|run| run.linger().topics()).collect();
        assert_eq!(sorted(topics), ["a", "b", "c", "d", "e", "f"]);
    });
}

#[test]
fn a_partitioned_table_is_found_and_its_rows_arrive_once() {
    let site = Site::new(Engine::Postgres);
    site.sql(
        "CREATE TABLE a (id int GENERATED ALWAYS AS IDENTITY) PARTITION BY RANGE (id);
         CREATE TABLE a1 PARTITION OF a DEFAULT; INSERT INTO a DEFAULT VALUES",
    );
    assert_eq!(site.run("mode=incrementing").read(1).linger().topics(), ["a"]);
    assert_eq!(site.run("mode=incrementing\ntable.whitelist=a1").read(1).topics(), ["a1"]);
}

#[test]
fn the_same_name_in_two_schemas_is_reported_until_one_is_chosen() {
    let site = Site::new(Engine::Postgres);
    site.sql("CREATE SCHEMA other");
    fill(&site, &["a", "other.a"]);
    assert_contains(site.run("mode=incrementing\ntable.whitelist=a").error(), "has the same name");
    let mut run = site.run("mode=incrementing\ntable.whitelist=A\nquote.sql.identifiers=never\nschema.pattern=oth%");
    assert_eq!(run.read(1).seen.offsets[0].partition["table"], "other.a");
}

#[test]
fn names_with_quotes_and_placeholders_stay_names() {
    each(pairs(&ALL, &["bulk", "timestamp", "timestamp+incrementing"]), |(db, mode)| {
        let site = Site::new(db);
        let names = ["a\"`'; DROP TABLE b; --", "i :x ? $1", "t\"`/*", "c0", "ü' :y \\ %s"];
        let mark = site.pick("\"", "`", "\"");
        let [table, id, time, alias, text] =
            names.map(|name| format!("{mark}{}{mark}", name.replace(mark, &mark.repeat(2))));
        site.sql(&format!(
            "CREATE TABLE {table} ({alias} int, {id} int NOT NULL, {time} timestamp NOT NULL, {text} text);
             INSERT INTO {table} VALUES (2, 1, '2020-01-01 00:00:00', 'x'), (1, 2, '2020-01-02 00:00:00', 'y')"
        ));
        let [table, id, time, _, text] = names;
        let keys = format!("table.whitelist={table}\nincrementing.column.name={id}\ntimestamp.column.name={time}");
        let mut run = site.run(&format!("mode={mode}\n{keys}"));
        assert_eq!(run.read(2).column(text), ["x", "y"]);
        assert_eq!(run.topics(), [table; 2]);
    });
}

#[test]
fn bulk_mode_repeats_the_whole_table_and_stores_only_its_schedule() {
    each(
        pairs(&ALL, &["query.suffix=ORDER BY id DESC", "query=SELECT * FROM a ORDER BY id DESC\ntopic.prefix=q"]),
        |(db, keys)| {
            let site = Site::new(db);
            site.create("a");
            site.sql("INSERT INTO a (v) VALUES ('x'), ('y')");
            let mut run = site.run(&format!("mode=bulk\n{keys}"));
            assert_eq!(run.read(4).column("v"), ["y", "x", "y", "x"]);
            assert_eq!(Vec::from_iter(run.seen.offsets.iter().map(|it| &it.partition["mode"])), ["bulk"]);
        },
    );
}

#[test]
fn a_large_table_without_an_index_is_read_in_order_and_lets_another_have_its_turn() {
    each(ALL, |db| {
        let site = Site::new(db);
        site.sql(&format!(
            "CREATE TABLE a (id int NOT NULL); INSERT INTO a SELECT 45001 - n FROM {}",
            site.numbers(45_000)
        ));
        site.sql("CREATE TABLE b (id int NOT NULL); INSERT INTO b VALUES (0)");
        let mut run = site.run("mode=incrementing\nincrementing.column.name=id\ntwinfeed.wait.for.transactions=false");
        assert_eq!(run.read(1).seen.lag, Some(44_000));
        let mut ids = run.read(45_001).column("id");
        assert_eq!((ids.last().unwrap().as_str(), run.seen.largest), ("45000", 1000));
        ids.retain(|id| id != "0");
        assert!(ids.into_iter().eq((1..=45_000).map(|id| id.to_string())));
    });
}

#[test]
fn polls_are_bounded_in_bytes_and_a_huge_row_is_not_fetched() {
    let inputs = ["mode=incrementing", "mode=bulk", "mode=incrementing\nquery=SELECT * FROM a\ntopic.prefix=q"];
    each(ALL, |db| {
        let site = Site::new(db);
        let text = |bytes: &str| match db {
            Engine::Sqlite => format!("printf('%.*c', {bytes}, 'x')"),
            _ => format!("repeat('x', {bytes})"),
        };
        let size = "CASE WHEN n = 7 THEN 5000000 ELSE 300000 END";
        site.sql(&format!(
            "CREATE TABLE a (id integer PRIMARY KEY, v {0}, w {0}); INSERT INTO a SELECT n, {1}, {1} FROM {2}",
            site.pick("text", "longtext", "text"),
            text(size),
            site.numbers(20)
        ));
        for input in inputs {
            let mut run = site.run(&format!("{input}\nincrementing.column.name=id"));
            run.read(20);
            assert_eq!((run.seen.records.len(), run.seen.largest), (19, 5), "{input}");
            assert_contains(&run.seen.unreadable[0].reason, "more than 8 MiB");
            assert_eq!(run.seen.unreadable[0].content, r#"{"id":7,"v":null,"w":null}"#);
        }
    });
}

#[test]
fn a_server_sends_a_result_only_as_fast_as_it_is_polled() {
    each([Engine::Postgres, Engine::MariaDb], |db| {
        let site = Site::new(db);
        // Ten terabytes.
        site.sql(&format!("CREATE TABLE a AS SELECT n FROM {}", site.numbers(3_200)));
        let mut run = site.run("mode=bulk\ntopic.prefix=q\nquery=SELECT repeat('x', 1000000) AS v FROM a, a b");
        assert_eq!(run.read(9).seen.largest, 3);
    });
}
