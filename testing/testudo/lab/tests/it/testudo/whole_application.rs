//! The whole application arrives or is named: other controllers' objects, idle PVCs, restore hooks and field managers.

use anyhow::Result;
use farshore_lab::objects::{condition, text};
use farshore_lab::simulators::apps::WRITER;
use farshore_testudo_lab::{App, SITES, User};
use serde_json::{Value, json};

use super::{lab, small_shop};

const HOOKS_ACCESS: &str =
    include_str!("../../../../../../examples/testudo/restore-hooks-access.yaml");

async fn define(user: &User, api_version: &str, kind: &str) -> Result<()> {
    let (group, version) = api_version.split_once('/').unwrap();
    let plural = format!("{}s", kind.to_lowercase());
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}"), "annotations": {"api-approved.kubernetes.io": "unapproved"}},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind},
            "versions": [{"name": version, "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    });
    for site in SITES {
        user.apply(site, &definition).await?;
        user.until_all(site, "CustomResourceDefinition", "Established")
            .await?;
    }
    Ok(())
}

fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// An object of a custom resource, which the lab's `Objects` do not know.
async fn custom(user: &User, site: &str, api: &str, path: &str) -> Result<Value> {
    let request = http::Request::get(format!("/apis/{api}/namespaces/{path}")).body(Vec::new())?;
    Ok(user.cluster(site).admin.request(request).await?)
}

async fn recoverable(user: &User, reason: &str) -> Result<String> {
    let has = |it: &Value| condition(it, "Recoverable")["reason"] == reason;
    let instance = user.until_object(user.hub("DisasterInstance"), "shop", &has);
    Ok(text(&condition(&instance.await?, "Recoverable")["message"]).into())
}

#[tokio::test(start_paused = true)]
async fn a_helm_release_is_active_only_on_the_primary_and_one_that_its_owner_suspended_nowhere()
-> Result<()> {
    const API: &str = "helm.toolkit.fluxcd.io/v2";
    let user = lab().await?;
    define(&user, API, "HelmRelease").await?;
    let release = |name: &str, spec: Value| object(API, "HelmRelease", name, spec);
    let mut app = small_shop()
        .with(release("web", json!({"targetNamespace": "shop"})))
        .with(release("off", json!({"suspend": true})));
    let labels = &mut app.manifest("Deployment", "web")["metadata"]["labels"];
    labels["helm.toolkit.fluxcd.io/name"] = json!("web");
    labels["helm.toolkit.fluxcd.io/namespace"] = json!("shop");
    user.protect(&app, json!({})).await?;
    let active = async || -> Result<Vec<String>> {
        let mut all = Vec::new();
        for (site, name) in [
            ("east", "web"),
            ("east", "off"),
            ("west", "web"),
            ("west", "off"),
        ] {
            let found = custom(&user, site, API, &format!("shop/helmreleases/{name}")).await?;
            all.extend((found["spec"]["suspend"] != true).then(|| format!("{site} {name}")));
        }
        Ok(all)
    };
    assert_eq!(active().await?, ["east web"]);
    let is_named =
        |it: &Value| text(&condition(it, "Recoverable")["message"]).contains("deployed by");
    user.until_object(user.hub("DisasterInstance"), "shop", &is_named)
        .await?;
    let message = recoverable(&user, "ChecksPassed").await?;
    let note = "\nDeployment shop/web is deployed by HelmRelease shop/web. Testudo holds that";
    assert!(message.contains(note), "{message}");

    user.apps("west").refuse_image(WRITER, true);
    let failing = user.begin("shop", "failover", json!({"timeoutMinutes": 1}));
    assert_eq!(
        user.ended(&failing.await?).await?["autoCancelStatus"],
        "Completed"
    );
    assert_eq!(active().await?, ["east web"]);
    user.apps("west").refuse_image(WRITER, false);
    user.rolled_out("east", "shop").await?;

    user.operate("shop", "failover", json!({"lossless": true}))
        .await?;
    assert_eq!(active().await?, ["west web"]);
    user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(active().await?, ["west web"]);
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(active().await?, ["east web"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_the_site_that_runs_the_application_publishes_its_host_names() -> Result<()> {
    let user = lab().await?;
    let rules = json!({"rules": [{"host": "shop.example.com"}]});
    let balancer =
        json!({"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]});
    let app = small_shop()
        .with(object("networking.k8s.io/v1", "Ingress", "web", rules))
        .with(object("v1", "Service", "web", balancer));
    user.protect(&app, json!({})).await?;
    let is_published_on = async |primary: &str| {
        for site in SITES {
            for kind in ["Ingress", "Service"] {
                let found = user.objects(site, kind, "shop").get("web").await?;
                let annotations = &found["metadata"]["annotations"];
                let hold = &annotations["external-dns.alpha.kubernetes.io/controller"];
                assert_eq!(hold.is_null(), site == primary, "{site}: {found}");
            }
        }
        anyhow::Ok(())
    };
    is_published_on("east").await?;
    user.operate("shop", "failover", json!({})).await?;
    is_published_on("west").await?;
    user.operate("shop", "reprotect", json!({})).await?;
    is_published_on("west").await?;
    user.operate("shop", "failover", json!({"force": true}))
        .await?;
    is_published_on("east").await
}

/// A rule of the resource syncs from east to west, and back.
fn per_site(resource: &str, path: &str, [east, west]: [&str; 2]) -> Value {
    let rule = json!({
        "mode": "reversible", "applyTo": ["resourceSync"], "conditions": {"groupResource": resource},
        "pair": {"path": path, "sourceValue": east, "targetValue": west},
    });
    json!({"restorePolicy": {"useUnifiedDirectionResolver": true, "modifierRules": [rule]}})
}

#[tokio::test(start_paused = true)]
async fn a_standby_has_no_dns_records_and_no_binding_to_productions_target_group() -> Result<()> {
    const DNS: &str = "externaldns.k8s.io/v1alpha1";
    const AWS: &str = "elbv2.k8s.aws/v1beta1";
    let user = lab().await?;
    define(&user, DNS, "DNSEndpoint").await?;
    define(&user, AWS, "TargetGroupBinding").await?;
    let records = |address: &str| json!([{"dnsName": "shop.example.com", "targets": [address]}]);
    let (east, west) = ("192.0.2.1", "198.51.100.1");
    let app = small_shop()
        .with(object(
            DNS,
            "DNSEndpoint",
            "web",
            json!({"endpoints": records(east)}),
        ))
        .with(object(
            AWS,
            "TargetGroupBinding",
            "web",
            json!({"targetGroupARN": "east"}),
        ));
    let target = "/spec/endpoints/0/targets/0";
    let spec = per_site("dnsendpoints.externaldns.k8s.io", target, [east, west]);
    user.protect(&app, spec).await?;
    let published = async || -> Result<Vec<Value>> {
        let mut all = Vec::new();
        for site in ["east", "west"] {
            let mut found = custom(&user, site, DNS, "shop/dnsendpoints/web").await?;
            all.push(found["spec"]["endpoints"].take());
        }
        Ok(all)
    };
    assert_eq!(published().await?, [records(east), json!([])]);
    let bindings = custom(&user, "west", AWS, "shop/targetgroupbindings").await?;
    assert_eq!(bindings["items"], json!([]));
    let is_named = |it: &Value| {
        let verdict = condition(it, "Recoverable");
        verdict["status"] == "False" && text(&verdict["message"]).contains("No TargetGroupBinding")
    };
    user.until_object(user.hub("DisasterInstance"), "shop", &is_named)
        .await?;

    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(published().await?, [json!([]), records(west)]);
    user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(published().await?, [json!([]), records(west)]);
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(published().await?, [records(east), json!([])]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_drill_restores_no_route_that_keeps_productions_host_name() -> Result<()> {
    const API: &str = "gateway.networking.k8s.io/v1";
    let user = lab().await?;
    define(&user, API, "HTTPRoute").await?;
    let route = |name: &str| object(API, "HTTPRoute", name, json!({"hostnames": [name]}));
    let rule = json!({
        "mode": "veleroNative", "applyTo": ["drill"],
        "conditions": {"groupResource": "httproutes.gateway.networking.k8s.io", "resourceNameRegex": "^web$"},
        "veleroRule": {"patches": [{"operation": "add", "path": "/spec/hostnames", "value": r#"["copy"]"#}]},
    });
    let spec =
        json!({"restorePolicy": {"useUnifiedDirectionResolver": true, "modifierRules": [rule]}});
    user.protect(&small_shop().with(route("web")).with(route("api")), spec)
        .await?;
    let drill =
        json!({"instanceName": "shop", "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", "friday", drill).await?;
    let status = user.in_state("DisasterDrill", "friday", "Failed").await?;
    assert!(
        text(&status["message"]).contains("the copy of HTTPRoute shop/api would"),
        "{status}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_leads_to_a_vm_of_site_recovery_is_neither_held_nor_released_nor_overwritten()
-> Result<()> {
    const CONTROLLER: &str = "external-dns.alpha.kubernetes.io/controller";
    let user = lab().await?;
    define(&user, "kubevirt.io/v1", "VirtualMachine").await?;
    let template = json!({"template": {"metadata": {"labels": {"app": "ledger"}}}});
    let mut vm = object("kubevirt.io/v1", "VirtualMachine", "ledger", template);
    vm["metadata"]["labels"] = json!({"siterecovery.trilio.io/protection-request": "ledger"});
    let balancer =
        json!({"type": "LoadBalancer", "selector": {"app": "ledger"}, "ports": [{"port": 80}]});
    let service = object("v1", "Service", "ledger", balancer);
    let backend =
        json!({"defaultBackend": {"service": {"name": "ledger", "port": {"number": 80}}}});
    let ingress = object("networking.k8s.io/v1", "Ingress", "ledger", backend);
    let mut copy = service.clone();
    copy["metadata"]["labels"] = json!({"siterecovery.trilio.io/zone": "metro"});
    copy["metadata"]["annotations"] = json!({CONTROLLER: "site-recovery-standby"});
    user.install("west", &App::new("shop").with(vm.clone()).with(copy))
        .await?;
    user.protect(
        &small_shop().with(vm).with(service).with(ingress),
        json!({}),
    )
    .await?;

    for operation in ["synconce", "failover", "reprotect"] {
        user.operate("shop", operation, json!({})).await?;
        for kind in ["Service", "Ingress"] {
            for (site, hold) in [
                ("east", Value::Null),
                ("west", json!("site-recovery-standby")),
            ] {
                let found = user.objects(site, kind, "shop").get("ledger").await?;
                assert_eq!(
                    found["metadata"]["annotations"][CONTROLLER], hold,
                    "{operation}, {site}: {found}"
                );
                let is_copy = found["metadata"]["labels"]["siterecovery.trilio.io/zone"] == "metro";
                assert_eq!(is_copy, (site, kind) == ("west", "Service"), "{found}");
            }
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_testudo_has_held_is_released_also_if_it_now_leads_to_a_vm() -> Result<()> {
    const CONTROLLER: &str = "external-dns.alpha.kubernetes.io/controller";
    let user = lab().await?;
    define(&user, "kubevirt.io/v1", "VirtualMachine").await?;
    let balancer =
        json!({"type": "LoadBalancer", "selector": {"app": "ledger"}, "ports": [{"port": 80}]});
    let service = object("v1", "Service", "ledger", balancer);
    user.protect(&small_shop().with(service), json!({})).await?;
    let services = user.objects("west", "Service", "shop");
    let held = services.get("ledger").await?;
    assert_eq!(
        held["metadata"]["annotations"][CONTROLLER],
        "testudo-standby"
    );

    let template = json!({"template": {"metadata": {"labels": {"app": "ledger"}}}});
    let mut vm = object("kubevirt.io/v1", "VirtualMachine", "ledger", template);
    vm["metadata"]["labels"] = json!({"siterecovery.trilio.io/protection-request": "ledger"});
    user.install("west", &App::new("shop").with(vm)).await?;
    let without_sync = json!({"lossless": false, "skipFinalSync": true});
    user.operate("shop", "failover", without_sync).await?;
    let found = services.get("ledger").await?;
    assert!(
        found["metadata"]["annotations"][CONTROLLER].is_null(),
        "{found}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_secret_has_the_standbys_owner_after_the_first_sync() -> Result<()> {
    const API: &str = "bitnami.com/v1alpha1";
    let user = lab().await?;
    define(&user, API, "SealedSecret").await?;
    let app = small_shop().with(object(API, "SealedSecret", "login", json!({})));
    user.deploy("east", &app).await?;
    let owner = async |site| -> Result<Value> {
        let sealed = custom(&user, site, API, "shop/sealedsecrets/login").await?;
        let uid = &sealed["metadata"]["uid"];
        Ok(
            json!([{"apiVersion": API, "kind": "SealedSecret", "name": "login", "uid": uid, "controller": true}]),
        )
    };
    let secret = json!({"metadata": {"name": "login", "ownerReferences": owner("east").await?}});
    user.objects("east", "Secret", "shop")
        .create(secret)
        .await?;
    user.create_instance("shop", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    let copy = user.objects("west", "Secret", "shop").get("login").await?;
    assert_eq!(copy["metadata"]["ownerReferences"], owner("west").await?);
    assert!(copy["metadata"]["annotations"].is_null(), "{copy}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_a_deleted_owner_owned_leaves_the_former_primary_unless_it_has_a_volume() -> Result<()>
{
    const API: &str = "bitnami.com/v1alpha1";
    let user = lab().await?;
    define(&user, API, "SealedSecret").await?;
    let grant = [
        json!({"kind": "ClusterRole", "rules": [{"apiGroups": ["bitnami.com"], "resources": ["sealedsecrets"], "verbs": ["delete"]}]}),
        json!({
            "kind": "ClusterRoleBinding",
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "owners"},
            "subjects": [{"kind": "ServiceAccount", "namespace": "testudo-access", "name": "testudo"}],
        }),
    ];
    for mut object in grant {
        object["apiVersion"] = json!("rbac.authorization.k8s.io/v1");
        object["metadata"]["name"] = json!("owners");
        user.apply("east", &object).await?;
    }
    let app = (small_shop().with(object(API, "SealedSecret", "login", json!({})))).with(object(
        API,
        "SealedSecret",
        "store",
        json!({}),
    ));
    user.deploy("east", &app).await?;
    let on = |site, kind| user.objects(site, kind, "shop");
    let create = async |kind, name: &str, owner: &str, spec: Value| -> Result<()> {
        let sealed = custom(&user, "east", API, &format!("shop/sealedsecrets/{owner}")).await?;
        let reference = json!({"apiVersion": API, "kind": "SealedSecret", "name": owner, "uid": sealed["metadata"]["uid"], "controller": true});
        let mut object = json!({"metadata": {"name": name, "ownerReferences": [reference]}});
        if !spec.is_null() {
            object["spec"] = spec;
        }
        on("east", kind).create(object).await?;
        Ok(())
    };
    for (name, owner) in [
        ("login", "login"),
        ("orphaned", "login"),
        ("store", "store"),
    ] {
        create("Secret", name, owner, Value::Null).await?;
    }
    user.create_instance("shop", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    user.operate("shop", "failover", json!({})).await?;
    user.operate("shop", "reprotect", json!({})).await?;

    // The controller on the former primary is still at work.
    let pod = json!({"metadata": {"labels": {"app": "worker"}}, "spec": {"containers": [{"name": "main", "image": "nginx"}]}});
    let worker =
        json!({"replicas": 0, "selector": {"matchLabels": {"app": "worker"}}, "template": pod});
    create("Deployment", "worker", "login", worker).await?;
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    create("PersistentVolumeClaim", "store", "store", claim).await?;
    let no_owner = json!({"metadata": {"ownerReferences": null}});
    on("west", "Secret").patch("orphaned", no_owner).await?;
    for name in ["login", "store"] {
        let path = format!("/apis/{API}/namespaces/shop/sealedsecrets/{name}");
        let request = http::Request::delete(path).body(Vec::new())?;
        user.cluster("west").admin.request::<Value>(request).await?;
        user.until_object(on("west", "Secret"), name, &Value::is_null)
            .await?;
    }
    let synced = json!({"status": user.sync("ResourceSync", "dr-rs-shop").await?});
    let said = text(&condition(&synced, "StaleObjects")["message"]);
    let named = ": SealedSecret shop/store (a PVC could be deleted with it), Secret shop/store (an owner of it stays). ";
    assert!(said.contains(named), "{said}");
    for (kind, name, stays) in [
        ("Secret", "login", false),
        ("Deployment", "worker", false),
        ("Secret", "orphaned", true),
        ("Secret", "store", true),
        ("PersistentVolumeClaim", "store", true),
    ] {
        assert_eq!(
            on("east", kind).get(name).await?.is_object(),
            stays,
            "{kind} {name}"
        );
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_cluster_object_that_the_standby_lacks_is_named_until_accepted_and_blocks_no_failover()
-> Result<()> {
    let user = lab().await?;
    let service = json!({"namespace": "shop", "name": "web"});
    let webhook = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "shop"},
        "webhooks": [{"name": "a.shop.test", "clientConfig": {"service": service}, "sideEffects": "None", "admissionReviewVersions": ["v1"]}],
    });
    user.apply("east", &webhook).await?;
    user.protect(&small_shop(), json!({})).await?;
    let named = "cluster west lacks ValidatingWebhookConfiguration shop";
    let message = recoverable(&user, "ObjectsNotCarried").await?;
    assert!(message.contains(named), "{message}");

    let accept =
        |patterns: Value| json!({"metadata": {"annotations": {"farshore.io/accept": patterns}}});
    let instances = user.hub("DisasterInstance");
    instances
        .patch(
            "shop",
            accept(json!("LiveCopy,ValidatingWebhookConfiguration/shop")),
        )
        .await?;
    recoverable(&user, "ChecksPassed").await?;
    instances.patch("shop", accept(Value::Null)).await?;

    user.fault("east down").await?;
    let status = user
        .operate("shop", "failover", json!({"force": true}))
        .await?;
    assert!(text(&status["message"]).contains(named), "{status}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_field_that_the_standbys_crd_drops_is_named_until_that_is_upgraded() -> Result<()> {
    const API: &str = "shop.test/v1";
    let user = lab().await?;
    define(&user, API, "Queue").await?;
    let spec = json!({"type": "object", "properties": {"size": {"type": "integer"}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let older = json!([{"name": "v1", "served": true, "storage": true, "schema": schema}]);
    let definitions = user.objects("west", "CustomResourceDefinition", "");
    let newer = definitions.get("queues.shop.test").await?["spec"]["versions"].take();
    let install = async |versions: Value| {
        let patch = json!({"spec": {"versions": versions}});
        definitions.patch("queues.shop.test", patch).await
    };
    install(older).await?;
    let spec = json!({"size": 1, "durable": true});
    let app = App::new("shop").with(object(API, "Queue", "orders", spec.clone()));
    user.protect(&app, json!({})).await?;
    let on_west = async || custom(&user, "west", API, "shop/queues/orders").await;
    assert_eq!(on_west().await?["spec"], json!({"size": 1}));
    let message = recoverable(&user, "ObjectsNotCarried").await?;
    let named = "CustomResourceDefinition queues.shop.test (it would drop spec.durable)";
    assert!(message.contains(named), "{message}");

    install(newer).await?;
    user.operate("shop", "syncresource", json!({})).await?;
    recoverable(&user, "ChecksPassed").await?;
    assert_eq!(on_west().await?["spec"], spec);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_sync_copies_an_unmounted_pvc_and_no_scratch_or_excluded_volume() -> Result<()> {
    let user = lab().await?;
    let mut app = small_shop().deployment("export").claim("cache");
    app.manifest("PersistentVolumeClaim", "cache")["metadata"]["labels"] =
        json!({"velero.io/exclude-from-backup": "true"});
    let pod = app.pod_spec("Deployment", "web");
    let volumes = [
        json!({"name": "vault", "csi": {"driver": "secrets-store.csi.k8s.io"}}),
        json!({"name": "shm", "emptyDir": {"medium": "Memory"}}),
        json!({"name": "share", "csi": {"driver": "files.example.com"}}),
        json!({"name": "cache", "persistentVolumeClaim": {"claimName": "cache"}}),
    ];
    for volume in volumes {
        let mount =
            json!({"name": volume["name"], "mountPath": format!("/{}", text(&volume["name"]))});
        pod["containers"][0]["volumeMounts"]
            .as_array_mut()
            .unwrap()
            .push(mount);
        pod["volumes"].as_array_mut().unwrap().push(volume);
    }
    user.deploy("east", &app).await?;
    user.objects("east", "Deployment", "shop")
        .delete("export")
        .await?;
    let lost = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "lost"}}]);
    let waiting = json!({
        "metadata": {"name": "waiting", "labels": {"app": "waiting"}},
        "spec": {"containers": [{"name": "main", "image": "busybox"}], "volumes": lost},
    });
    user.objects("east", "Pod", "shop").create(waiting).await?;
    farshore_lab::scenario::pass(60).await;
    user.writing(false);
    user.create_instance("shop", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;

    let mut copied = user.files("east", "shop");
    copied.remove("cache");
    assert_eq!(user.files("west", "shop"), copied);
    let copies = user
        .objects("east", "PodVolumeBackup", "velero")
        .list("")
        .await?;
    assert_eq!(
        Vec::from_iter(copies.iter().map(|it| text(&it["spec"]["volume"]))),
        ["data", "data"]
    );
    let ours = user
        .objects("east", "Pod", "shop")
        .list("trafficless")
        .await?;
    assert_eq!(ours, Vec::<Value>::new());

    let tier_on_west = async |tier: &str| -> Result<Value> {
        let claims = |site| user.objects(site, "PersistentVolumeClaim", "shop");
        let patch = json!({"metadata": {"labels": {"tier": tier}}});
        claims("east").patch("web", patch).await?;
        user.operate("shop", "syncdata", json!({})).await?;
        Ok(claims("west").get("web").await?["metadata"]["labels"]["tier"].take())
    };
    assert_eq!(tier_on_west("gold").await?, "gold");
    Ok(())
}

fn with_hooks(mut app: App) -> App {
    app.manifest("Deployment", "web")["spec"]["template"]["metadata"]["annotations"] = json!({
        "pre.hook.backup.velero.io/command": r#"["true"]"#,
        "post.hook.restore.velero.io/command": r#"["load", "a dump"]"#,
    });
    app
}

#[tokio::test(start_paused = true)]
async fn a_restore_hook_runs_once_in_a_drill_or_failover_and_never_after_a_last_sync() -> Result<()>
{
    let user = lab().await?;
    user.protect(&with_hooks(small_shop()), json!({})).await?;
    let message = recoverable(&user, "PermissionMissing").await?;
    assert!(message.contains("pods/exec"), "{message}");
    let drill = json!({"drillConfig": {"namespaceMapping": {"shop": "denied"}}});
    let status = user.operate("shop", "drill", drill).await?;
    assert_eq!(status["restoreHooks"][0]["state"], "Skipped", "{status}");

    let choose =
        |run: Value| user.change("DisasterInstance", "shop", json!({"runRestoreHooks": run}));
    choose(json!(true)).await?;
    assert!(
        recoverable(&user, "StandbyIncomplete")
            .await?
            .contains("pods/exec")
    );
    for site in SITES {
        user.apply_all(site, HOOKS_ACCESS).await?;
    }
    choose(Value::Null).await?;
    recoverable(&user, "ChecksPassed").await?;
    let commands = |site| {
        user.testudo
            .kubelets
            .commands(&user.wire.endpoint(site).unwrap().url)
    };
    let drill = json!({"drillConfig": {"namespaceMapping": {"shop": "copy"}}});
    let status = user.operate("shop", "drill", drill).await?;
    assert_eq!(status["restoreHooks"][0]["state"], "Succeeded", "{status}");
    assert_eq!(commands("west"), ["load a dump"]);

    let status = user.operate("shop", "failover", json!({})).await?;
    assert_eq!(status["restoreHooks"][0]["state"], "Skipped", "{status}");
    assert_eq!(commands("west").len(), 1);

    user.operate("shop", "reprotect", json!({})).await?;
    user.fault("west down").await?;
    let status = user
        .operate("shop", "failover", json!({"force": true}))
        .await?;
    assert_eq!(
        condition(&json!({"status": status}), "RestoreHooks")["status"],
        "True"
    );
    assert_eq!(commands("east"), ["load a dump"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restore_hook_is_not_repeated_when_the_operator_restarts() -> Result<()> {
    let user = lab().await?;
    user.apply_all("west", HOOKS_ACCESS).await?;
    let mut app = with_hooks(small_shop());
    let annotations =
        &mut app.manifest("Deployment", "web")["spec"]["template"]["metadata"]["annotations"];
    annotations["post.hook.restore.velero.io/command"] = json!(r#"["sleep", "25"]"#);
    user.protect(&app, json!({})).await?;
    let failover = user
        .begin("shop", "failover", json!({"skipFinalSync": true}))
        .await?;
    let west = user.wire.endpoint("west").unwrap().url;
    let commands = || user.testudo.kubelets.commands(&west);
    user.until("DisasterOperation", &failover, |_| !commands().is_empty())
        .await?;
    user.processes.restart(farshore_testudo_lab::OPERATOR);
    let status = user.ended(&failover).await?;
    assert_eq!(status["state"], "Completed");
    assert!(
        text(&status["message"]).contains("the result is unknown"),
        "{status}"
    );
    assert_eq!(commands().len(), 1);
    Ok(())
}

/// Applies a version of the application server-side and without force, as Helm 4 does.
async fn upgrade(user: &User, site: &str, version: u32) -> Result<()> {
    let labels = json!({"version": version.to_string()});
    let mut web = small_shop().manifest("Deployment", "web").clone();
    web["spec"]["replicas"] = json!(1 + version / 2);
    web["spec"]["template"]["spec"]["containers"] =
        json!([{"name": "main", "image": format!("web:{version}")}]);
    web["spec"]["template"]["spec"]["volumes"] = json!([]);
    let plain = |kind: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "web"}});
    for (mut object, collection) in [
        (web, "/apis/apps/v1/namespaces/shop/deployments"),
        (plain("Secret"), "/api/v1/namespaces/shop/secrets"),
        (
            plain("ServiceAccount"),
            "/api/v1/namespaces/shop/serviceaccounts",
        ),
    ] {
        object["metadata"]["labels"] = labels.clone();
        let request = http::Request::patch(format!("{collection}/web?fieldManager=helm"))
            .header("Content-Type", "application/apply-patch+yaml")
            .body(object.to_string().into_bytes())?;
        user.cluster(site).admin.request::<Value>(request).await?;
    }
    user.rolled_out(site, "shop").await
}

#[tokio::test(start_paused = true)]
async fn a_server_side_apply_has_no_conflict_after_a_failover_and_a_failback() -> Result<()> {
    let user = lab().await?;
    user.install("east", &App::new("shop")).await?;
    upgrade(&user, "east", 1).await?;
    user.create_instance("shop", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    upgrade(&user, "east", 2).await?;
    user.operate("shop", "failover", json!({})).await?;
    upgrade(&user, "west", 4).await?;
    user.operate("shop", "reprotect", json!({})).await?;
    user.operate("shop", "failover", json!({"skipFinalSync": true}))
        .await?;
    upgrade(&user, "east", 6).await
}

#[tokio::test(start_paused = true)]
async fn a_users_kind_is_named_while_testudo_may_not_hold_it_and_held_once_it_may() -> Result<()> {
    const API: &str = "shop.test/v1";
    let user = lab().await?;
    define(&user, API, "Timer").await?;
    let table = "- {resources: [timers.shop.test], hold: [{path: /spec/paused, value: 'true'}]}";
    let table = json!({"metadata": {"name": "farshore-kinds"}, "data": {"kinds.yaml": table}});
    user.hub("ConfigMap").create(table).await?;
    let app = App::new("shop").with(object(API, "Timer", "nightly", json!({})));
    user.protect(&app, json!({})).await?;
    let on_west = async || custom(&user, "west", API, "shop/timers/nightly").await;
    assert_eq!(on_west().await?["spec"], json!({}));
    let message = recoverable(&user, "ChecksPassed").await?;
    assert!(
        message.contains("does not hold timers.shop.test on cluster west"),
        "{message}"
    );

    let rule = json!({"apiGroups": ["shop.test"], "resources": ["timers"], "verbs": ["get", "list", "patch"]});
    let roles = user.objects("west", "ClusterRole", "");
    let mut rules = roles.get("testudo").await?["rules"].clone();
    rules.as_array_mut().unwrap().push(rule);
    roles.patch("testudo", json!({"rules": rules})).await?;
    user.operate("shop", "syncresource", json!({})).await?;
    assert_eq!(on_west().await?["spec"], json!({"paused": true}));
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(on_west().await?["spec"], json!({}));
    Ok(())
}
