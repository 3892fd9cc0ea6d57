//! `cargo xtask dist`: the files of a release, in one folder. See docs/development/releases.md.

mod crates;
mod images;
mod krew;
mod olm;
mod programs;
pub mod push;
mod sbom;
mod tools;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::command::output;
use crate::platform::Platform;
use crate::repo::{root, target};
use tools::{archive, copy, git, names, sha256};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CHECKSUMS: &str = "SHA256SUMS";
/// What the manual's commands name, and the manual. With these they run in the unpacked archive as in a checkout.
const BESIDE_THE_PROGRAMS: &str = "charts deploy examples docs README.md ARCHITECTURE.md CONTRIBUTING.md CHANGELOG.md SECURITY.md LICENSE";

/// Make the files of a release, for this machine's architecture.
#[derive(clap::Parser)]
#[command(name = "cargo xtask dist", bin_name = "cargo xtask dist")]
pub struct Options {
    /// The repository's home page. The krew manifest expects the files in URL/releases/download/vVERSION/
    #[arg(long, value_parser = home_page)]
    url: String,
    /// The folder for the files, which must be empty or new [default: target/dist]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Take the programs from this folder in place of building them and the console's pages
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
    /// The images' base, a Debian: an image's name, or a tar file of a root file system [default: the Containerfile's]
    #[arg(long, value_name = "IMAGE|FILE")]
    base: Option<String>,
    /// Set another argument of the Containerfile, such as DRBD_REPOSITORY; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    build_arg: Vec<String>,
    /// Also pack the CLIs of other platforms, from this folder's subfolders, such as darwin-arm64
    #[arg(long, value_name = "FOLDER")]
    clis: Option<PathBuf>,
}

fn home_page(text: &str) -> Result<String, &'static str> {
    let url = text.trim_end_matches('/');
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._~/:%".contains(c);
    match url.strip_prefix("https://") {
        Some(rest) if !rest.starts_with('/') && rest.chars().all(plain) => Ok(url.into()),
        _ => Err("expected https://HOST/PATH, without a user or a query"),
    }
}

/// What the files say about their origin.
struct Release {
    url: String,
    commit: String,
    platform: Platform,
}

impl Release {
    /// The name of an archive with programs, without its extension.
    fn name(&self, of: &str) -> String {
        format!("{of}-{VERSION}-{}", self.platform.name())
    }
}

/// Makes a release. The folder appears only when it is complete.
///
/// An interrupted run leaves a folder `.tmp…` beside it, in which buildah may have left mounts.
pub fn run(options: Options) -> Result<()> {
    let out = match options.out {
        Some(folder) => std::path::absolute(folder)?,
        None => target()?.join("dist"),
    };
    ensure!(
        !out.exists() || fs::read_dir(&out).is_ok_and(|mut entries| entries.next().is_none()),
        "{} exists and is not an empty folder. Remove it, or choose another with --out",
        out.display()
    );
    tools::require(&["git", "tar", "gzip", "helm", "buildah"])?;
    let base = options.base.as_deref().map(images::Base::named);
    let base = base.transpose()?;
    let release = Release {
        url: options.url,
        commit: git("describe --always --abbrev=40 --dirty --exclude=*")?,
        platform: Platform::this_linux()
            .context("a release is made on Linux for amd64 or arm64")?,
    };
    let clis = match options.clis {
        Some(folder) => krew::find(&folder, release.platform)?,
        None => Vec::new(),
    };
    let built = match options.programs {
        Some(folder) => std::path::absolute(folder)?,
        None => programs::build()?,
    };

    let parent = out.parent().context("--out needs a parent folder")?;
    fs::create_dir_all(parent)?;
    let work = tempfile::tempdir_in(parent)?;
    let files = work.path().join(format!("farshore-{VERSION}"));
    fs::create_dir(&files)?;
    assemble(
        &release,
        &built,
        clis,
        base,
        &options.build_arg,
        work.path(),
        &files,
    )?;
    fs::rename(&files, &out).with_context(|| format!("creating {}", out.display()))?;
    println!("The release of {} is in {}:", release.commit, out.display());
    for name in names(&out)? {
        println!("{:>10}  {name}", out.join(&name).metadata()?.len());
    }
    Ok(())
}

fn assemble(
    release: &Release,
    built: &Path,
    mut clis: Vec<(Platform, PathBuf)>,
    base: Option<images::Base>,
    build_arguments: &[String],
    work: &Path,
    files: &Path,
) -> Result<()> {
    println!("Packing the programs and the charts");
    let name = release.name("farshore");
    let tree = work.join(&name);
    programs::install(built, &tree)?;
    let crates = crates::linked(release.platform)?;
    fs::write(tree.join(crates::NOTICES), crates::notices(&crates)?)?;
    for file in git(&format!("ls-files -z {BESIDE_THE_PROGRAMS}"))?.split_terminator('\0') {
        copy(&root().join(file), &tree.join(file))?;
    }
    package_charts(&tree.join("charts"), files)?;
    archive(work, &[&name], &files.join(format!("{name}.tar.gz")))?;
    clis.insert(0, (release.platform, built.into()));
    krew::write(&release.url, &clis, &work.join("krew"), files)?;
    olm::write(&tree, work, files)?;

    let images = images::write(
        release,
        base,
        build_arguments,
        &tree,
        &work.join("images"),
        files,
    )?;
    let lock = fs::read_to_string(root().join("ui/package-lock.json"))?;
    let sbom = sbom::document(release, &crates, &serde_json::from_str(&lock)?, &images);
    fs::write(
        files.join(format!("{name}.cdx.json")),
        format!("{sbom:#}\n"),
    )?;

    println!("Packing the archive for air-gapped sites");
    // Twice: the archive holds the checksums of its own files, and the folder that of the archive too.
    write_checksums(files)?;
    let all = format!("{name}-airgap.tar");
    archive(work, &[&format!("farshore-{VERSION}")], &work.join(&all))?;
    fs::rename(work.join(&all), files.join(&all))?;
    write_checksums(files)
}

/// Packages each chart, and replaces its folder with the package's content, so that both forms are the same.
fn package_charts(charts: &Path, files: &Path) -> Result<()> {
    for name in names(charts)? {
        let chart = charts.join(&name);
        if chart.is_dir() {
            let mut helm = Command::new("helm");
            output(helm.arg("package").arg(&chart).arg("-d").arg(files))?;
            fs::remove_dir_all(&chart)?;
            let package = files.join(format!("{name}-{VERSION}.tgz"));
            output(
                Command::new("tar")
                    .arg("-xf")
                    .arg(package)
                    .current_dir(charts),
            )?;
        }
    }
    Ok(())
}

/// In the format of `sha256sum`.
fn write_checksums(folder: &Path) -> Result<()> {
    let mut lines = String::new();
    for name in names(folder)?.iter().filter(|name| *name != CHECKSUMS) {
        lines += &format!("{}  {name}\n", sha256(&folder.join(name))?);
    }
    Ok(fs::write(folder.join(CHECKSUMS), lines)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn release() -> Release {
        Release {
            url: "https://git.example/farshore".into(),
            commit: "abc".into(),
            platform: crate::platform::LINUX_AMD64,
        }
    }

    #[test]
    fn the_home_page_is_a_plain_https_url() {
        let url = home_page("https://git.example/a/b/");
        assert_eq!(url.unwrap(), "https://git.example/a/b");
        for bad in [
            "",
            "git.example/a",
            "http://git.example",
            "https://",
            "https:///a",
            "https://me:secret@git.example",
            "https://git.example/a b",
        ] {
            assert!(home_page(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_folder_with_files_is_refused_and_kept() {
        let out = tempfile::tempdir().unwrap();
        fs::write(out.path().join("mine"), "").unwrap();
        let refused = run(Options {
            build_arg: Vec::new(),
            url: release().url,
            out: Some(out.path().into()),
            programs: None,
            base: None,
            clis: None,
        });
        let why = refused.unwrap_err().to_string();
        assert!(why.contains("is not an empty folder"), "{why}");
        assert_eq!(names(out.path()).unwrap(), ["mine"]);
    }

    #[test]
    fn the_checksums_cover_every_file_but_their_own() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("a"), "abc").unwrap();
        write_checksums(folder.path()).unwrap();
        write_checksums(folder.path()).unwrap();
        assert_eq!(
            fs::read_to_string(folder.path().join(CHECKSUMS)).unwrap(),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad  a\n"
        );
    }
}
