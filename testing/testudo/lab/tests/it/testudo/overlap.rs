//! Two instances in one namespace.

use anyhow::Result;
use farshore_testudo_lab::{App, User};
use serde_json::{Value, json};

use super::data_sync::{arrives, says};
use super::{lab, protected_shop};

const INSTANCE: &str = "DisasterInstance";

fn selecting(app: &str) -> Value {
    json!({"config": "east-west", "namespaces": ["shop"], "labelSelector": {"matchLabels": {"app": app}}})
}

async fn stands_back(user: &User, instance: &str, words: &str) -> Result<()> {
    let status = user.in_state(INSTANCE, instance, "ConfigError").await?;
    says(&status, "Overlap", words);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_second_instance_of_a_namespace_names_the_first_and_can_neither_sync_nor_fail_over()
-> Result<()> {
    let user = protected_shop().await?;
    user.create(INSTANCE, "a-twin", selecting("db")).await?;
    stands_back(&user, "a-twin", "shop already protects namespace shop").await?;
    assert_eq!(user.hub("DataSync").list("").await?.len(), 1);

    let forced = json!({"force": true});
    let refused = user.begin("a-twin", "failover", forced).await?;
    says(&user.ended(&refused).await?, "InvalidState", "already");
    arrives(&user).await;
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(user.places("shop"), ["west"]);
    stands_back(&user, "a-twin", "shop already protects").await
}

#[tokio::test(start_paused = true)]
async fn selectors_divide_a_namespace_until_both_take_one_pvc() -> Result<()> {
    let user = lab().await?;
    let app = App::new("shop").deployment("web").deployment("cart");
    user.protect(&app, selecting("web")).await?;
    user.create(INSTANCE, "the-cart", selecting("cart")).await?;
    user.in_state(INSTANCE, "the-cart", "Protected").await?;

    let claims = user.objects("east", "PersistentVolumeClaim", "shop");
    let labelled = |app: Value| json!({"metadata": {"labels": {"app": app}}});
    claims.patch("web", labelled(json!("cart"))).await?;
    stands_back(&user, "the-cart", "shop already protects PVC shop/web").await?;
    let run = user.sync("DataSync", "dr-ds-the-cart").await?;
    says(&run, "DependencyFailed", "DisasterInstance shop");
    assert_eq!(
        user.status(INSTANCE, "shop").await?["fsmState"],
        "Protected"
    );

    claims.patch("web", labelled(Value::Null)).await?;
    user.in_state(INSTANCE, "the-cart", "Protected").await?;
    Ok(())
}
