//! Operators preload profilers and agents. These allocate before `main`, even inside the calls that start our allocator.

use std::{env::consts::ARCH, path::Path, process::Command};

#[test]
fn the_daemon_starts_with_libfaketime_preloaded() {
    for name in ["libfaketime.so.1", "libfaketimeMT.so.1"] {
        let directories = [&format!("/usr/lib/{ARCH}-linux-gnu"), "/usr/lib64", "/usr/lib"];
        let mut paths = directories.into_iter().map(|directory| Path::new(directory).join("faketime").join(name));
        let library = paths.find(|path| path.exists()).expect("libfaketime, which `./dev test` installs");
        let mut daemon = Command::new(env!("CARGO_BIN_EXE_twinfeed"));
        let output =
            daemon.arg("--version").env("LD_PRELOAD", library).env("FAKETIME", "+60").output().expect("it runs");
        // The loader reports a library that it cannot preload on standard error, and continues.
        assert!(output.status.success() && output.stderr.is_empty(), "{name}: {output:?}");
    }
}
