//! Rotations and truncations that follow each other before the source sees any of them.

use crate::site::{FILE, Site};

/// Reads one line, and then applies the steps: `mv` and `cp` rotate, `cut` truncates, and anything else is appended.
async fn lines_after(steps: &[&str], is_down: bool) -> Vec<String> {
    let site = Site::new();
    site.write(FILE, "ä first line\r\n");
    let mut reader = site.reader(&[("batch.size", "1")]);
    assert_eq!(reader.drain().await, ["ä first line"]);
    for step in steps {
        match *step {
            "mv" | "cp" => site.rotate(*step == "cp"),
            "cut" => site.write(FILE, ""),
            text => site.append(FILE, text),
        }
    }
    let mut lines = Vec::new();
    for _ in 0..20 {
        reader.task.take_if(|_| is_down);
        lines.extend(reader.step().await);
    }
    lines
}

#[tokio::test]
async fn every_line_that_is_still_in_a_file_is_read_once() {
    for steps in [
        ["1\n", "mv", "2\n", "mv", "3\n"].as_slice(),
        &["1\n", "cp", "2\n", "cp", "3\n"],
        &["1\n", "mv", "mv", "2\n", "mv", "3\n"],
        &["1\n", "cp", "2\n", "mv", "3\n"],
        &["1\n", "mv", "2\n", "cp", "3\n"],
        &["cut", "1\n2\n", "mv", "3\n"],
        &["cut", "1\n", "cp", "2\n3\n"],
        &["1\r", "mv", "\u{feff}2\r\n", "mv", "\u{feff}3\r\n"],
        &["cut", "\u{feff}1\r\n2\r3\n"],
    ] {
        for is_down in [false, true] {
            assert_eq!(lines_after(steps, is_down).await, ["1", "2", "3"], "{steps:?}, down: {is_down}");
        }
    }
}

#[tokio::test]
async fn a_copy_is_not_read_again_if_the_source_had_read_past_its_end() {
    let site = Site::new();
    site.write(FILE, "a line of the old file\n".repeat(500));
    let mut reader = site.reader(&[]);
    assert_eq!(reader.drain().await.len(), 500);
    std::fs::copy(site.path(FILE), site.path("a.log.1")).unwrap();
    site.append(FILE, "between copy and truncation\n");
    assert_eq!(reader.drain().await, ["between copy and truncation"]);
    site.write(FILE, "new\n");
    assert_eq!(reader.drain().await, ["new"]);
}

#[tokio::test]
async fn a_line_stays_whole_while_its_writer_has_not_moved_to_the_new_file() {
    let site = Site::new();
    site.write(FILE, "first\nhel");
    let mut reader = site.reader(&[]);
    assert_eq!(reader.drain().await, ["first"]);
    site.rotate(false);
    assert_eq!(reader.drain().await, [""; 0]);
    site.append("a.log.1", "lo\n");
    site.append(FILE, "next\n");
    assert_eq!(reader.drain().await, ["hello", "next"]);
}
