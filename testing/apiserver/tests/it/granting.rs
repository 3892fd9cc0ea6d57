//! Who may give rights away, where webhooks have a say, and on servers that do not check access.

use farshore_apiserver::{ApiServer, Hooks, Options};
use http::Method;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::admission::{MUTATING, Seen, World, message, patch, webhook};
use crate::wire::{Answer, JSON, MAPS, ask};

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
const GROUP: &str = "rbac.authorization.k8s.io";

fn role(name: &str, rules: Value) -> Value {
    json!({"apiVersion": format!("{GROUP}/v1"), "kind": "Role", "metadata": {"name": name}, "rules": rules})
}

fn rule(group: &str, resource: &str, verbs: &[&str]) -> Value {
    json!({"apiGroups": [group], "resources": [resource], "verbs": verbs})
}

async fn by(user: &str, server: &ApiServer, method: Method, path: &str, body: &Value) -> Answer {
    ask(method, path)
        .header("impersonate-user", user)
        .body(JSON, body.to_string())
        .send(server)
        .await
}

/// A server on which `ada` writes roles and reads ConfigMaps in `default`.
async fn guarded() -> World {
    let hooks = Hooks::default();
    let server = ApiServer::new(Options {
        rbac: true,
        hooks: hooks.clone(),
        ..Options::default()
    });
    drop(server.spawn(CancellationToken::new()));
    let world = World {
        server,
        hooks,
        seen: Seen::default(),
    };
    let has = role(
        "ada",
        json!([
            rule(GROUP, "roles", &["create", "update", "patch"]),
            rule("", "configmaps", &["get"])
        ]),
    );
    let bound = json!({"apiVersion": format!("{GROUP}/v1"), "kind": "RoleBinding", "metadata": {"name": "ada"},
        "roleRef": {"apiGroup": GROUP, "kind": "Role", "name": "ada"},
        "subjects": [{"kind": "User", "apiGroup": GROUP, "name": "ada"}]});
    for (path, body) in [(ROLES, has), (BINDINGS, bound)] {
        let (code, body, _) = world.send(Method::POST, path, JSON, body).await;
        assert_eq!(code, 201, "{body}");
    }
    world
}

#[tokio::test(start_paused = true)]
async fn where_access_is_not_checked_everybody_grants_everything() {
    let server = ApiServer::new(Options::default());
    let all = role("all", json!([rule("*", "*", &["*"])]));
    let made = by("ada", &server, Method::POST, ROLES, &all).await;
    assert_eq!(made.code, 201, "{}", made.body);
}

#[tokio::test(start_paused = true)]
async fn what_webhooks_make_of_a_role_is_what_is_granted() {
    let world = guarded().await;
    // It has roles named `wide` read Secrets, and all others ConfigMaps.
    world.hook("w.hooks.svc", |request| {
        let wide = request["object"]["metadata"]["name"] == "wide";
        let reads = if wide { "secrets" } else { "configmaps" };
        patch(json!([{"op": "replace", "path": "/rules", "value": [rule("", reads, &["get"])]}]))
    });
    world
        .configure(
            MUTATING,
            "w",
            json!([webhook("w", GROUP, "roles", json!({}))]),
        )
        .await;
    let (little, much) = (
        json!([rule("", "configmaps", &["get"])]),
        json!([rule("*", "*", &["*"])]),
    );
    let server = &world.server;
    let narrowed = by(
        "ada",
        server,
        Method::POST,
        ROLES,
        &role("narrow", much.clone()),
    )
    .await;
    assert_eq!(narrowed.code, 201, "{}", narrowed.body);
    let path = format!("{ROLES}/narrow");
    let narrowed = by("ada", server, Method::PUT, &path, &role("narrow", much)).await;
    assert_eq!(narrowed.code, 200, "{}", narrowed.body);
    assert_eq!(narrowed.body["rules"], little);

    let refused = "roles.rbac.authorization.k8s.io \"wide\" is forbidden: user \"ada\" (groups=[\"system:authenticated\"]) \
        is attempting to grant RBAC permissions not currently held:\n\
        {APIGroups:[\"\"], Resources:[\"secrets\"], Verbs:[\"get\"]}";
    let wide = role("wide", little);
    let path = format!("{ROLES}/wide");
    for stored in [false, true] {
        if stored {
            let (code, body, _) = world.send(Method::POST, ROLES, JSON, wide.clone()).await;
            assert_eq!(code, 201, "{body}");
        }
        let widened = match stored {
            false => by("ada", server, Method::POST, ROLES, &wide).await,
            true => by("ada", server, Method::PUT, &path, &wide).await,
        };
        assert_eq!((widened.code, message(&widened.body)), (403, refused));
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_writer_holds_no_longer_is_refused_at_the_next_write() {
    let world = guarded().await;
    let server = &world.server;
    let reads = role("reads", json!([rule("", "configmaps", &["get"])]));
    let made = by("ada", server, Method::POST, ROLES, &reads).await;
    assert_eq!(made.code, 201, "{}", made.body);
    let less = role(
        "ada",
        json!([rule(GROUP, "roles", &["create", "update", "patch"])]),
    );
    let (code, body, _) = world
        .send(Method::PUT, &format!("{ROLES}/ada"), JSON, less)
        .await;
    assert_eq!(code, 200, "{body}");
    let path = format!("{ROLES}/reads");
    let again = by("ada", server, Method::PUT, &path, &reads).await;
    assert_eq!(again.code, 403, "{}", again.body);
}

#[tokio::test(start_paused = true)]
async fn conditions_of_webhooks_know_what_the_user_may_do() {
    let world = guarded().await;
    world.hook("v.hooks.svc", |_| json!({"allowed": false}));
    let only = |expression: &str| {
        let condition = json!([{"name": "c", "expression": expression}]);
        let change = json!({"matchConditions": condition});
        webhook("v", GROUP, "roles", change)
    };
    let made = async |name: &str, expression: &str| {
        world
            .configure(
                crate::admission::VALIDATING,
                name,
                json!([only(expression)]),
            )
            .await;
        let reader = role(name, json!([rule("", "configmaps", &["get"])]));
        let made = by("ada", &world.server, Method::POST, ROLES, &reader).await;
        let path = format!("{}/{name}", crate::admission::VALIDATING);
        world.send(Method::DELETE, &path, JSON, json!({})).await;
        made.code
    };
    let reads = |who: &str, what: &str| {
        format!("{who}.group('').resource('{what}').namespace('default').check('get').allowed()")
    };
    // The webhook refuses whoever it is asked about.
    let (maps, secrets) = (
        reads("authorizer", "configmaps"),
        reads("authorizer", "secrets"),
    );
    assert_eq!(made("a", &format!("!{maps}")).await, 201);
    assert_eq!(made("b", &maps).await, 400);
    assert_eq!(made("c", &secrets).await, 201);
    let account = reads(
        "authorizer.serviceAccount('default', 'default')",
        "configmaps",
    );
    assert_eq!(made("d", &account).await, 201);
    let of_request = "authorizer.requestResource.check('create').allowed()";
    assert_eq!(made("e", &format!("!{of_request}")).await, 201);
    assert_eq!(made("f", of_request).await, 400);
    let path = "authorizer.path('/healthz').check('get').allowed()";
    assert_eq!(made("g", path).await, 400);
    let path = "authorizer.path('/secret').check('get').allowed()";
    assert_eq!(made("h", path).await, 201);
    // What everybody with a token may, an account may only once it has shown one.
    let path = "authorizer.path('/api').check('get').allowed()";
    assert_eq!(made("i", path).await, 400);
    let path =
        "authorizer.serviceAccount('default', 'default').path('/api').check('get').allowed()";
    assert_eq!(made("j", path).await, 201);
}

#[tokio::test]
async fn what_is_taken_out_of_a_default_role_nobody_has_any_more() {
    let world = guarded().await;
    let review = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let asked = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": {"verb": "get", "resource": "configmaps", "namespace": "default"}}});
    let before = by("ada", &world.server, Method::POST, review, &asked).await;
    assert_eq!(before.code, 201, "{}", before.body);
    let basic = "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:basic-user";
    let emptied = json!({"rules": null});
    let merge = "application/merge-patch+json";
    let (code, body, _) = world.send(Method::PATCH, basic, merge, emptied).await;
    assert_eq!(code, 200, "{body}");
    let after = by("ada", &world.server, Method::POST, review, &asked).await;
    assert_eq!(after.code, 403, "{}", after.body);
}

#[tokio::test(start_paused = true)]
async fn changing_owners_takes_delete_and_blocking_one_takes_its_finalizers() {
    let world = guarded().await;
    let grant = async |verbs: &[&str], of_finalizers: &str| {
        let rules = [
            rule("", "configmaps", verbs),
            rule("", "serviceaccounts/finalizers", &[of_finalizers]),
        ];
        let (path, body) = (format!("{ROLES}/ada"), role("ada", json!(rules)));
        let (code, body, _) = world.send(Method::PUT, &path, JSON, body).await;
        assert_eq!(code, 200, "{body}");
    };
    // A dry run leaves the object as it was, and the garbage collector has nothing to find.
    let (create, update) = (format!("{MAPS}?dryRun=All"), format!("{MAPS}/a?dryRun=All"));
    let write = async |method: Method, path: &str, name: &str, kind: &str, blocks: bool| {
        let owner = json!({"apiVersion": "v1", "kind": kind, "name": "default", "uid": "1", "blockOwnerDeletion": blocks});
        let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "ownerReferences": [owner]}});
        let answer = by("ada", &world.server, method, path, &body).await;
        format!("{} {}", answer.code, message(&answer.body))
    };
    let plain = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}});
    assert_eq!(world.send(Method::POST, MAPS, JSON, plain).await.0, 201);
    let account = "ServiceAccount";

    grant(&["create", "update"], "get").await;
    assert_eq!(
        write(Method::POST, &create, "b", account, false).await,
        "201 "
    );
    assert_eq!(
        write(Method::PUT, &update, "a", account, false).await,
        "403 configmaps \"a\" is forbidden: cannot set an ownerRef on a resource you can't delete: , <nil>"
    );
    let refused = write(Method::POST, &create, "b", account, true).await;
    assert!(refused.contains("can't set finalizers on"), "{refused}");

    grant(&["create", "update", "delete"], "update").await;
    assert_eq!(
        write(Method::PUT, &update, "a", account, true).await,
        "200 "
    );
    let refused = write(Method::POST, &create, "b", "Unknown", true).await;
    assert!(refused.contains("cannot find RESTMapping"), "{refused}");
}
