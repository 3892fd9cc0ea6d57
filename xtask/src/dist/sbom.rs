//! The software bill of materials, in CycloneDX 1.5: crates, the npm packages of the console's pages, and the images
//! with their Debian packages.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::crates::Crate;
use super::images::Image;
use super::programs::PACKAGES;
use super::{Release, VERSION};
use crate::repo::text;

const ROOT: &str = "farshore";

/// Components and what they depend on, by package URL.
#[derive(Default)]
struct Bill {
    components: BTreeMap<String, Value>,
    uses: BTreeMap<String, BTreeSet<String>>,
}

impl Bill {
    fn add(&mut self, purl: &str, kind: &str, name: &str, version: &str) -> &mut Value {
        self.components.entry(purl.into()).or_insert_with(
            || json!({"bom-ref": purl, "purl": purl, "type": kind, "name": name, "version": version}),
        )
    }

    fn link(&mut self, user: &str, used: &str) {
        self.uses
            .entry(user.into())
            .or_default()
            .insert(used.into());
    }

    fn add_crate(&mut self, one: &Crate) {
        let purl = purl("cargo", &one.name, &one.version);
        let is_program = PACKAGES.contains(&one.name.as_str());
        let kind = if is_program { "application" } else { "library" };
        let component = self.add(&purl, kind, &one.name, &one.version);
        set_license(component, &one.license);
        if let Some(checksum) = &one.checksum {
            component["hashes"] = json!([{"alg": "SHA-256", "content": checksum}]);
        }
        for (name, version) in &one.uses {
            self.link(&purl, &self::purl("cargo", name, version));
        }
        if is_program {
            self.link(ROOT, &purl);
        }
    }

    fn add_pages(&mut self, lock: &Value) {
        for (path, package) in lock["packages"].as_object().into_iter().flatten() {
            let for_builds = package["dev"] == true || package["devOptional"] == true;
            if let Some((_, name)) = path.rsplit_once("node_modules/")
                && !for_builds
            {
                let version = text(&package["version"]);
                let purl = purl("npm", name, version);
                let component = self.add(&purl, "library", name, version);
                set_license(component, text(&package["license"]));
                self.link(&self::purl("cargo", "farshore-console", VERSION), &purl);
            }
        }
    }

    fn add_image(&mut self, image: &Image) {
        let purl = format!("{}?tag={VERSION}", purl("oci", &image.name, &image.digest));
        self.add(&purl, "container", &image.name, VERSION);
        self.link(ROOT, &purl);
        if let Some(package) = image.program {
            self.link(&purl, &self::purl("cargo", package, VERSION));
        }
        for [name, version, architecture] in &image.packages {
            let package = self::purl("deb/debian", name, version);
            let package = format!("{package}?arch={architecture}&distro={}", image.system);
            self.add(&package, "library", name, version);
            self.link(&purl, &package);
        }
    }
}

fn set_license(component: &mut Value, expression: &str) {
    if !expression.is_empty() {
        component["licenses"] = json!([{"expression": expression}]);
    }
}

fn purl(kind: &str, name: &str, version: &str) -> String {
    let encode = |text: &str| text.replace('@', "%40").replace('+', "%2B");
    format!("pkg:{kind}/{}@{}", encode(name), encode(version))
}

/// `npm_lock` is the content of `package-lock.json`.
pub fn document(release: &Release, crates: &[Crate], npm_lock: &Value, images: &[Image]) -> Value {
    let mut bill = Bill::default();
    crates.iter().for_each(|one| bill.add_crate(one));
    bill.add_pages(npm_lock);
    images.iter().for_each(|image| bill.add_image(image));
    let dependencies = bill.uses.iter();
    let dependencies = dependencies.map(|(user, used)| json!({"ref": user, "dependsOn": used}));
    json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {
            "bom-ref": ROOT,
            "type": "application",
            "name": ROOT,
            "version": VERSION,
            "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
            "externalReferences": [{"type": "vcs", "url": release.url, "comment": format!("commit {}", release.commit)}],
        }},
        "components": Vec::from_iter(bill.components.values()),
        "dependencies": Vec::from_iter(dependencies),
    })
}

#[cfg(test)]
mod tests {
    use super::super::{crates, tests::release};
    use super::*;
    use crate::repo::items;

    #[test]
    fn the_bill_has_what_ships_and_every_reference_resolves() {
        let lock = json!({"packages": {
            "": {},
            "node_modules/@scope/shown": {"version": "1.0.0", "license": "MIT"},
            "node_modules/vite": {"version": "8.0.0", "dev": true},
        }});
        let image = Image {
            name: "console".into(),
            digest: "sha256:00".into(),
            program: Some("farshore-operator"),
            system: "debian-12".into(),
            packages: vec![["libstdc++6", "1:12+b1", "amd64"].map(Into::into)],
        };
        let bill = document(
            &release(),
            &crates::linked(release().platform).unwrap(),
            &lock,
            &[image],
        );
        let components = items(&bill["components"]);
        let named = |name: &str| components.iter().find(|one| one["name"] == name);

        let kube = named("kube").unwrap();
        assert_eq!(kube["licenses"][0]["expression"], "Apache-2.0");
        assert_eq!(text(&kube["hashes"][0]["content"]).len(), 64);
        assert!(named("farshore-cli").unwrap()["hashes"].is_null());
        assert_eq!(
            named("@scope/shown").unwrap()["purl"],
            "pkg:npm/%40scope/shown@1.0.0"
        );
        assert_eq!(
            named("libstdc++6").unwrap()["purl"],
            "pkg:deb/debian/libstdc%2B%2B6@1:12%2Bb1?arch=amd64&distro=debian-12"
        );
        for unshipped in ["vite", "proptest", "xtask", "farshore-detshim"] {
            assert_eq!(named(unshipped), None);
        }

        let edges = items(&bill["dependencies"]).iter();
        let used = BTreeSet::from_iter(edges.flat_map(|edge| items(&edge["dependsOn"])).map(text));
        let listed = BTreeSet::from_iter(components.iter().map(|one| text(&one["bom-ref"])));
        assert_eq!(used, listed);
    }
}
