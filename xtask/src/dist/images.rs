//! The Containerfile's images, in one OCI archive, where they share their layers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::crates::NOTICES;
use super::tools::{archive, copy, names};
use super::{Release, VERSION};
use crate::command::output;
use crate::repo::root;

/// The files of the build context `programs`.
pub const PROGRAMS: [&str; 2] = ["farshore-operator", "gather"];
const BASE: &str = "localhost/base";

/// What the images are built on.
pub enum Base {
    Image(String),
    /// A tar file, as `mmdebstrap` writes it.
    RootFileSystem(PathBuf),
}

impl Base {
    pub fn named(name: &str) -> Result<Self> {
        if Path::new(name).is_file() {
            return Ok(Self::RootFileSystem(fs::canonicalize(name)?));
        }
        // A mistyped file must not be looked up in a registry. A transport, as in `oci-archive:a.tar`, has a colon.
        let is_path = name.starts_with(['/', '.']) || name.contains(".tar") && !name.contains(':');
        ensure!(!is_path, "--base: there is no file {name}");
        Ok(Self::Image(name.into()))
    }
}

/// What the bill of materials says of an image.
pub struct Image {
    pub name: String,
    pub digest: String,
    /// The crate whose program it has.
    pub program: Option<&'static str>,
    /// Such as `debian-12`.
    pub system: String,
    /// Name, version and architecture of each Debian package.
    pub packages: Vec<[String; 3]>,
}

fn default_base(containerfile: &str) -> Option<Base> {
    let mut lines = containerfile.lines();
    let name = lines.find_map(|line| line.strip_prefix("ARG BASE="))?;
    Some(Base::Image(name.into()))
}

/// The stages that start a process.
pub fn targets(containerfile: &str) -> Vec<&str> {
    let stages = containerfile.split("\nFROM ").skip(1);
    let images = stages.filter(|stage| stage.contains("\nENTRYPOINT "));
    let names = images.filter_map(|stage| stage.lines().next()?.split_once(" AS "));
    names.map(|(_, name)| name).collect()
}

/// Writes the archive, and the list of its images. `tree` has the programs in `bin`.
pub fn write(
    release: &Release,
    base: Option<Base>,
    arguments: &[String],
    tree: &Path,
    work: &Path,
    files: &Path,
) -> Result<Vec<Image>> {
    for name in PROGRAMS {
        copy(
            &tree.join("bin").join(name),
            &work.join("programs").join(name),
        )?;
    }
    let containerfile = fs::read_to_string(root().join("Containerfile"))?;
    let base = base.or_else(|| default_base(&containerfile));
    let buildah = Buildah(work);
    buildah.import(
        base.context("the Containerfile names no base")?,
        &tree.join(NOTICES),
    )?;
    let mut images = Vec::new();
    for name in targets(&containerfile) {
        println!("Building the image {name}");
        images.push(buildah.build(release, name, arguments)?);
    }
    let list = images.iter().map(|one| format!("{}:{VERSION}\n", one.name));
    fs::write(files.join("images.txt"), String::from_iter(list))?;
    let (layout, name) = (work.join("layout"), release.name("farshore"));
    let file = files.join(format!("{name}-images.tar"));
    archive(&layout, &names(&layout)?, &file)?;
    Ok(images)
}

/// buildah in a folder, with a store of its own there: no earlier build reaches a release, and none stays behind.
struct Buildah<'a>(&'a Path);

impl Buildah<'_> {
    fn command(&self, words: &str) -> Command {
        let mut buildah = Command::new("buildah");
        buildah.current_dir(self.0).env("TMPDIR", self.0);
        // It needs no container runtime, so it also works inside a container.
        buildah.env("BUILDAH_ISOLATION", "chroot");
        buildah.arg("--root").arg(self.0.join("storage"));
        buildah.arg("--runroot").arg(self.0.join("run"));
        buildah.args(["--storage-driver", "overlay"]);
        buildah.args(["--storage-opt", "overlay.skip_mount_home=true"]);
        buildah.args(words.split(' '));
        buildah
    }

    /// Stores the base as [`BASE`], with the licences of the programs' crates.
    fn import(&self, base: Base, notices: &Path) -> Result<()> {
        match base {
            Base::Image(name) => {
                output(self.command("from --quiet --name base").arg(name))?;
            }
            Base::RootFileSystem(file) => {
                let path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
                output(&mut self.command("from --name base scratch"))?;
                output(self.command("add --quiet base").arg(file).arg("/"))?;
                output(self.command("config --env").args([path, "base"]))?;
            }
        }
        output(
            self.command("copy --quiet base")
                .arg(notices)
                .arg("/licenses/"),
        )?;
        output(self.command("commit --quiet --rm base").arg(BASE)).map(drop)
    }

    fn build(&self, release: &Release, name: &str, arguments: &[String]) -> Result<Image> {
        let tag = format!("localhost/{name}");
        let mut build = self.command("build --quiet --layers --build-context programs=programs");
        build.args(["--target", name, "--tag", &tag]);
        build.arg(format!(
            "--platform=linux/{}",
            release.platform.architecture
        ));
        build.args(arguments.iter().map(|it| format!("--build-arg={it}")));
        build.arg(format!("--build-arg=BASE={BASE}"));
        for (key, value) in [
            ("version", VERSION),
            ("revision", &release.commit),
            ("source", &release.url),
        ] {
            build.arg(format!("--label=org.opencontainers.image.{key}={value}"));
        }
        output(build.arg(root()))?;
        let mut push = self.command("push --quiet --digestfile digest");
        output(push.args([&tag, &format!("oci:layout:{name}:{VERSION}")]))?;

        let container = output(self.command("from --quiet --pull-never").arg(&tag))?;
        let inside =
            |script: &str| output(self.command("run").args([&container, "sh", "-ec", script]));
        let found = inside("ls /usr/bin")?;
        let has = |program: &str| found.lines().any(|line| line == program);
        let program = if has("farshore-operator") {
            Some("farshore-operator")
        } else {
            has("gather").then_some("farshore-cli")
        };
        let packages =
            inside("dpkg-query --show --showformat '${Package} ${Version} ${Architecture}\\n'")?;
        let packages = packages.lines().map(|line| {
            let words = Vec::from_iter(line.split(' ').map(String::from));
            let words = words.try_into().ok();
            words.with_context(|| format!("dpkg-query printed {line:?}"))
        });
        Ok(Image {
            name: name.into(),
            digest: fs::read_to_string(self.0.join("digest"))?,
            program,
            system: inside(". /etc/os-release; echo $ID-$VERSION_ID")?,
            packages: packages.collect::<Result<_>>()?,
        })
    }
}

impl Drop for Buildah<'_> {
    /// Without root, only buildah can remove the files of its store.
    fn drop(&mut self) {
        for words in ["rm --all", "rmi --all --force"] {
            let _ = self.command(words).output();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_images_are_the_stages_that_start_a_process() {
        let containerfile = fs::read_to_string(root().join("Containerfile")).unwrap();
        assert!(default_base(&containerfile).is_some());
        let found = targets(&containerfile);
        for name in ["protectionzone", "anchor", "must-gather", "ramen-hub"] {
            assert!(found.contains(&name), "{found:?}");
        }
        for name in ["build", "base", "operator", "olm-bundle"] {
            assert!(!found.contains(&name), "{found:?}");
        }
    }

    #[test]
    fn a_missing_file_is_not_taken_for_an_image() {
        for name in ["/no/base", "./no-base", "no-base.tar"] {
            assert!(Base::named(name).is_err(), "{name}");
        }
        for name in ["registry.example/debian:12", "oci-archive:/base.tar"] {
            assert!(matches!(Base::named(name), Ok(Base::Image(_))), "{name}");
        }
        assert!(matches!(
            Base::named("Cargo.toml"),
            Ok(Base::RootFileSystem(_))
        ));
    }
}
