//! A separate disk for one node's data, which can be filled or lose power. Needs root. The node must be stopped while
//! its data is moved to the disk or back.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};

use super::wait_for;

/// `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: unsynced data is lost, and every later write fails.
const CUT: &str = "import fcntl, os, struct, sys; \
    fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";
/// By default ext4 commits its journal every 5 s, which would save data that the node has not synced.
const MOUNT_OPTIONS: &str = "loop,commit=600";
const BALLAST: &str = "ballast";
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// A mounted disk with a node's data. Dropping it unmounts it and discards its contents.
#[derive(Debug)]
pub struct Disk {
    at: PathBuf,
    image: Option<PathBuf>,
}

impl Disk {
    /// Moves the data to an in-memory file system with `room_mib` MiB of free space.
    pub fn small(data: &Path, space_mib: u64) -> Result<Self> {
        let used = run("du", &["-s", "--block-size=1M", &data.display().to_string()])?;
        let used_mib: u64 = used.split_whitespace().next().unwrap_or_default().parse().context("du")?;
        Self::under(data, None, &["-t", "tmpfs", "-o", &format!("size={}m", used_mib + space_mib), "none"])
    }

    /// Moves the data to an ext4 file system in an image file.
    pub fn with_power(data: &Path) -> Result<Self> {
        let image = data.with_extension("image");
        let text = image.display().to_string();
        run("truncate", &["-s", "128M", &text])?;
        run("mkfs.ext4", &["-q", "-F", &text])?;
        Self::under(data, Some(image), &["-o", MOUNT_OPTIONS, &text])
    }

    fn under(data: &Path, image: Option<PathBuf>, mount: &[&str]) -> Result<Self> {
        let aside = data.with_extension("aside");
        fs::rename(data, &aside)?;
        fs::create_dir(data)?;
        let at = data.display().to_string();
        run("mount", &[mount, &[at.as_str()]].concat())?;
        let disk = Self { at: data.to_owned(), image };
        copy(&aside, data)?;
        // The node had synced these files, so their copies must survive a power cut too.
        run("sync", &["--file-system", &at])?;
        fs::remove_dir_all(&aside)?;
        Ok(disk)
    }

    /// Writes until the disk is completely full.
    pub fn fill(&self) -> Result<()> {
        let mut ballast = File::create(self.at.join(BALLAST))?;
        for size in [64 * 1024, 4 * 1024, 1] {
            let block = vec![0; size];
            let full = loop {
                if let Err(error) = ballast.write_all(&block) {
                    break error;
                }
            };
            ensure!(full.kind() == std::io::ErrorKind::StorageFull, "the disk did not fill: {full}");
        }
        Ok(())
    }

    /// Undoes `fill`.
    pub fn free_space(&self) -> Result<()> {
        fs::remove_file(self.at.join(BALLAST)).context("no ballast")
    }

    /// Lets an in-memory disk grow to half of the machine's memory.
    pub(crate) fn enlarge(&self) -> Result<()> {
        run("mount", &["-o", "remount,size=50%", &self.at.display().to_string()]).map(drop)
    }

    /// Simulates a power failure: unsynced data is lost.
    pub fn lose_power(&self) -> Result<()> {
        run("python3", &["-c", CUT, &self.at.display().to_string()])?;
        let probe = File::create(self.at.join("probe")).is_err();
        ensure!(probe, "the disk still accepts writes after the power failure");
        Ok(())
    }

    /// Restores power: remounts the file system, which replays its journal.
    pub fn restore(&self) -> Result<()> {
        let at = self.at.display().to_string();
        run("umount", &[&at])?;
        match &self.image {
            Some(image) => {
                let image = image.display().to_string();
                // The mount namespace of another scenario may hold a copy of the mount, which would keep the dead file system alive.
                // Removing the mount point detaches it in every namespace.
                fs::remove_dir(&self.at)?;
                fs::create_dir(&self.at)?;
                wait_for("the failed disk to be released", RELEASE_TIMEOUT, || {
                    run("losetup", &["--associated", &image]).is_ok_and(|devices| devices.is_empty()).then_some(())
                })?;
                run("mount", &["-o", MOUNT_OPTIONS, &image, &at]).map(drop)
            }
            None => bail!("an in-memory disk does not survive a power failure"),
        }
    }

    /// Moves the data back to the original file system.
    pub fn move_data_back(self) -> Result<()> {
        let aside = self.at.with_extension("aside");
        fs::create_dir(&aside)?;
        copy(&self.at, &aside)?;
        let at = self.at.clone();
        drop(self);
        // This directory belongs to the ext4 image, not to the node.
        let _ = fs::remove_dir(aside.join("lost+found"));
        fs::remove_dir(&at)?;
        Ok(fs::rename(aside, at)?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let at = self.at.display().to_string();
        // A running node keeps its files open, so fall back to a lazy unmount.
        if run("umount", &[&at]).is_err() {
            let _ = run("umount", &["-l", &at]);
        }
        if let Some(image) = &self.image {
            let _ = fs::remove_file(image);
        }
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    run("cp", &["-a", &format!("{}/.", from.display()), &to.display().to_string()]).map(drop)
}

fn run(program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program).args(args).output().with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
