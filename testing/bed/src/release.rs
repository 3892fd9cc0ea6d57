//! The files of `cargo xtask dist`, when the bed installs from them in place of the repository.

use std::path::Path;

use anyhow::{Context, ensure};

use crate::layout;
use crate::shell::{quote, run};

/// Checks a release's files, and unpacks its programs, charts and images into a new folder.
pub async fn unpack(release: &Path, into: &Path) -> anyhow::Result<()> {
    ensure!(
        release.join("SHA256SUMS").is_file(),
        "{} is not a release: it has no SHA256SUMS. Run: cargo xtask dist",
        release.display()
    );
    let (into, testing) = (quote(into), quote(&layout::repository().join("testing")));
    // The names come from the list, so that no file is used that was not checked. The link is for the bed's own manifests.
    let script = format!(
        r#"sha256sum --check --quiet --strict SHA256SUMS
        listed() {{ grep -Eo " farshore-[^ ]+-linux-amd64$1$" SHA256SUMS | cut -c2-; }}
        mkdir -p {into}/images
        tar -xf "$(listed '\.tar\.gz')" --strip-components=1 -C {into}
        tar -xf "$(listed '-images\.tar')" -C {into}/images
        cp images.txt {into}
        ln -s {testing} {into}/testing"#
    );
    let unpacked = run(release, &script).await;
    unpacked.with_context(|| format!("unpacking the release in {}", release.display()))?;
    Ok(())
}

/// The lines of the image script that take `$image` from an unpacked release, and set `$version`.
pub fn image(unpacked: &Path) -> String {
    let unpacked = quote(unpacked);
    format!(
        r#"version=$(sed -n "s/^$image://p" {unpacked}/images.txt)
            ln -sfn {unpacked}/images released
            buildah tag "$(buildah pull --quiet oci:released:$image:$version)" $image"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs linux")]
    async fn a_release_is_unpacked_unless_a_file_differs_from_its_checksum() {
        let place = run(Path::new("/"), "mktemp -d").await.unwrap();
        let place = Path::new(&place);
        let no_release = unpack(place, &place.join("none")).await;
        let make = "mkdir -p top/bin && touch top/bin/pgctl index.json images.txt
            tar -czf farshore-9.0.0-linux-amd64.tar.gz top
            tar -cf farshore-9.0.0-linux-amd64-images.tar index.json
            sha256sum farshore-* images.txt >SHA256SUMS";
        run(place, make).await.unwrap();
        let good = unpack(place, &place.join("good")).await;
        let files = ["bin/pgctl", "images/index.json", "testing/bed/files"];
        let found = files.map(|file| place.join("good").join(file).exists());
        std::fs::write(place.join("images.txt"), "changed").unwrap();
        let bad = unpack(place, &place.join("bad")).await;
        let bad_is_unpacked = place.join("bad").exists();
        std::fs::remove_dir_all(place).unwrap();

        assert!(format!("{no_release:?}").contains("is not a release"));
        good.unwrap();
        assert_eq!(found, [true; 3]);
        assert!(format!("{bad:?}").contains("images.txt: FAILED"));
        assert!(!bad_is_unpacked);
    }
}
