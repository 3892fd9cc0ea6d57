//! Creating and editing recovery plans.

use serde_json::{Value, json};

use crate::plans::install;
use crate::support::*;

const STORED: &str = "/apis/farshore.io/v1alpha1/namespaces/dr-metro/recoveryplans/shop";
const PLAN: &str = "/api/v1/plans/dr-metro/shop";

struct Editor {
    setting: Setting,
    root: Who,
    /// The manifest of the plan `shop`, as it was opened.
    yaml: String,
    version: Value,
}

impl Editor {
    async fn open() -> Self {
        let setting = Setting::new().await;
        install(&setting).await;
        let root = setting.user("root", "cluster-admin").await;
        let opened = setting.get(&root, &format!("{PLAN}/manifest")).await.json;
        Self {
            yaml: opened["yaml"].as_str().unwrap().into(),
            version: opened["version"].clone(),
            setting,
            root,
        }
    }

    async fn post(&self, path: &str, body: Value) -> Answer {
        self.setting.ask(&self.root, "POST", path, body).await
    }

    async fn preview(&self, yaml: &str, edit: Value) -> Value {
        let body = json!({"yaml": yaml, "edit": edit});
        self.post(&format!("{PLAN}/preview"), body).await.json
    }

    async fn save(&self, yaml: &str) -> Answer {
        let body = json!({"yaml": yaml, "version": self.version});
        self.setting.ask(&self.root, "PUT", PLAN, body).await
    }

    async fn stored(&self) -> Value {
        self.setting.kube("GET", STORED, Value::Null).await["spec"].take()
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_plan_has_what_is_protected_and_needs_the_secrets_that_it_names() {
    const NEW: &str = "/api/v1/plans/dr-metro/new";
    let editor = Editor::open().await;
    let create = async |copied: bool| {
        let sites = json!({"from": "east", "to": "west", "copied": copied});
        let draft = editor.post(&format!("{NEW}/draft"), sites).await;
        assert!(draft.text.contains("Also in plan/"), "{}", draft.text);
        editor.post(NEW, json!({"yaml": draft.json["yaml"]})).await
    };
    let refused = create(true).await;
    let field = "spec.primary.kubeconfigSecretRef: Secret dr-metro/east";
    assert!(refused.text.contains(field), "{}", refused.text);
    assert_eq!(create(false).await.code, 201);
    assert_eq!(create(false).await.code, 409);
    let path = STORED.replace("/shop", "/new");
    let stored = editor.setting.kube("GET", &path, Value::Null).await;
    let step = &stored["spec"]["steps"][0];
    assert_eq!(step["protectionGroup"]["name"], "shop");
}

#[tokio::test(start_paused = true)]
async fn a_mistake_is_named_by_its_field_and_is_not_stored() {
    let editor = Editor::open().await;
    let before = editor.stored().await;
    for (good, bad, problem) in [
        ("dependsOn", "dependOn", "spec.steps[1].dependOn: unknown"),
        (
            "- db\n",
            "- bd\n",
            "spec.steps[1].dependsOn[0]: there is no",
        ),
        ("- db\n", "- dns\n", "spec.steps: dependsOn has a cycle"),
        (
            "900",
            "-5",
            "spec.steps[0].timeoutSeconds: must be 10 to 86400.",
        ),
        (
            "900",
            "1.5",
            "spec.steps[0].timeoutSeconds: must be a whole number from 10 to 86400.",
        ),
        (
            "900",
            "hunter2",
            "spec.steps[0].timeoutSeconds: must be a whole number",
        ),
        ("name: db", "name: [db]", "spec.steps[0].name: must be text"),
        ("name: shop", "name: other", "metadata.name: must stay shop"),
        (
            "metadata:",
            "metadata:\n  labels: {a: b}",
            "metadata.labels:",
        ),
        ("hunter2", "[hunter2", "The YAML is invalid"),
        ("kind:", "kind: A\nkind:", "The YAML is invalid"),
        ("spec:", "---\nspec:", "The YAML is invalid"),
        (editor.yaml.as_str(), "", "The YAML"),
    ] {
        let yaml = editor.yaml.replacen(good, bad, 1);
        let shown = editor.preview(&yaml, Value::Null).await["problem"].take();
        let text = shown.as_str().unwrap_or_default();
        assert!(text.starts_with(problem), "{bad}: {text}\n{yaml}");
        assert!(!text.contains("hunter2"), "{text}");
        assert_eq!(editor.save(&yaml).await.json["message"], shown);
    }
    assert_eq!(editor.stored().await, before);
}

#[tokio::test(start_paused = true)]
async fn the_graphs_edits_keep_the_order_and_all_other_fields() {
    let editor = Editor::open().await;
    let (mut yaml, before) = (editor.yaml.clone(), editor.stored().await);
    for (edit, missing) in [
        (json!({"action": "remove", "step": "go"}), 0),
        (json!({"action": "addApproval"}), 0),
        (json!({"action": "addApproval"}), 0),
        (
            json!({"action": "order", "step": "db", "after": ["approval-2"]}),
            0,
        ),
        (
            json!({"action": "depend", "step": "db", "on": "approval", "waits": true}),
            0,
        ),
        (
            json!({"action": "depend", "step": "db", "on": "approval-2", "waits": true}),
            0,
        ),
        (
            json!({"action": "depend", "step": "db", "on": "approval", "waits": false}),
            0,
        ),
        (json!({"action": "remove", "step": "db"}), 1),
        (json!({"action": "add", "step": "shop"}), 0),
    ] {
        let preview = editor.preview(&yaml, edit).await;
        assert_eq!(preview["missing"].as_array().unwrap().len(), missing);
        yaml = preview["yaml"].as_str().unwrap().into();
    }
    assert_eq!(editor.save(&yaml).await.code, 202);
    let steps = editor.stored().await["steps"].take();
    assert_eq!(steps[0]["dependsOn"], json!(["approval-2"]));
    assert_eq!(steps[0]["job"], before["steps"][2]["job"]);
    assert_eq!(
        steps[3]["protectionGroup"],
        before["steps"][0]["protectionGroup"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_dns_step_is_shown_validated_and_kept_by_edits() {
    let editor = Editor::open().await;
    let targets = json!({"east": ["192.0.2.1"], "west": ["198.51.100.1"]});
    let dns = json!({"name": "shop.example.com", "ttlSeconds": 10, "targets": targets});
    let mut manifest: Value = serde_saphyr::from_str(&editor.yaml).unwrap();
    manifest["spec"]["steps"][2] = json!({"name": "traffic", "dependsOn": ["go"], "dns": dns});
    let yaml = manifest.to_string();
    for (good, bad, problem) in [
        ("ttlSeconds", "ttl", "spec.steps[2].dns.ttl: unknown field"),
        (
            "ttlSeconds\":10",
            "ttlSeconds\":\"x\"",
            "spec.steps[2].dns.ttlSeconds: must be a whole number from 1 to 86400",
        ),
        (
            "192.0.2.1",
            "192.0.2",
            "spec.steps[2].dns.targets.east[0]: ",
        ),
    ] {
        let shown = editor.preview(&yaml.replace(good, bad), Value::Null).await;
        let text = shown["problem"].as_str().unwrap_or_default();
        assert!(text.starts_with(problem), "{bad}: {text}");
    }
    let edited = editor
        .preview(&yaml, json!({"action": "remove", "step": "go"}))
        .await;
    assert_eq!(
        edited["steps"][1]["description"],
        "DNS name shop.example.com"
    );
    assert_eq!(
        editor.save(edited["yaml"].as_str().unwrap()).await.code,
        202
    );
    assert_eq!(editor.stored().await["steps"][1]["dns"], dns);
    // In virtual time, this lets the watch deliver the change.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let plan = editor.setting.get(&editor.root, "/api/v1/plans").await;
    assert!(
        plan.text.contains("DNS name shop.example.com"),
        "{}",
        plan.text
    );
}

#[tokio::test(start_paused = true)]
async fn a_removed_field_is_removed_and_control_characters_survive() {
    let mut editor = Editor::open().await;
    let mut spec = editor.stored().await;
    spec["steps"][1]["approval"]["message"] = json!("a\u{202e}b\r\nno: 1");
    let mut tested = spec.clone();
    tested["primary"]["kubeconfigSecretRef"] = json!({"name": "east"});
    let patch = json!({"spec": tested});
    editor.setting.kube("PATCH", STORED, patch).await;
    let path = format!("{PLAN}/manifest");
    let opened = editor.setting.get(&editor.root, &path).await.json;
    editor.version = opened["version"].clone();
    let yaml = opened["yaml"].as_str().unwrap();
    assert!(!yaml.contains(['\u{202e}', '\r']), "{yaml}");
    let mut manifest: Value = serde_saphyr::from_str(yaml).unwrap();
    manifest["spec"]["primary"] = json!({"name": "east"});
    assert_eq!(editor.save(&manifest.to_string()).await.code, 202);
    assert_eq!(editor.stored().await, spec);
}

#[tokio::test(start_paused = true)]
async fn an_edit_survives_a_new_status_and_overwrites_no_other_edit() {
    let editor = Editor::open().await;
    let status = json!({"status": {"targetCluster": "east"}});
    let path = format!("{STORED}/status");
    editor.setting.kube("PATCH", &path, status).await;
    let timeout = |seconds: &str| editor.yaml.replacen("900", seconds, 1);
    assert_eq!(editor.save(&timeout("60")).await.code, 202);
    assert_eq!(editor.save(&timeout("30")).await.code, 409);
    assert_eq!(editor.stored().await["steps"][0]["timeoutSeconds"], 60);
}

#[tokio::test(start_paused = true)]
async fn a_plan_from_git_is_not_written() {
    let editor = Editor::open().await;
    let before = editor.stored().await;
    // Each mark is added to the ones before it.
    for (field, key, tool) in [
        ("labels", "kapp.k14s.io/app", "A deployment tool"),
        ("annotations", "meta.helm.sh/release-name", "Helm"),
        ("annotations", "argocd.argoproj.io/tracking-id", "Argo CD"),
        ("labels", "kustomize.toolkit.fluxcd.io/name", "Flux"),
    ] {
        let mark = json!({"metadata": {field: {key: "apps"}}});
        editor.setting.kube("PATCH", STORED, mark).await;
        let path = format!("{PLAN}/manifest");
        let opened = editor.setting.get(&editor.root, &path).await.json;
        assert_eq!(opened["managedBy"], format!("{tool} ({key}: apps)"));
        let refused = editor.save(&editor.yaml.replacen("900", "60", 1)).await;
        assert!(refused.code == 409 && refused.text.contains(tool));
    }
    assert_eq!(editor.stored().await, before);
}
