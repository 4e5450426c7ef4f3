//! Programs show the issuer's tokens, to the API and to Kafka.

use std::fs::File;

use anyhow::ensure;
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Process, wait_until};

use super::issuer::Issuer;
use super::{LIMIT, authority, file, says, shows};
use crate::access::{enable, with_token};
use crate::stock_clients::client::{java, python};

#[test]
fn the_issuers_tokens_work_for_the_api_and_kafka() {
    Folder::scenario("sso-tokens", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let mut issuer = Issuer::start(folder.path(), &[format!("http://{}/login/callback", node.api)], &[])?;
        let whoami = |token: &str| anyhow::Ok(with_token(node, token).get("/v1/whoami")?.body.to_string());
        let valid = issuer.sign(&json!({}))?;
        enable(node)?;
        shows(&whoami(&valid)?, &["not set up"])?;
        let configure = format!("sso configure --client-id muster {}", issuer.url);
        says(node, &format!("{configure}/"), "calls itself")?;
        says(node, &format!("{configure}/realm"), "404")?;
        says(node, &configure, "nobody can log in")?;
        says(node, "sso grant shop operator:shop-", "operator:shop-")?;
        for alg in ["RS256", "PS512", "ES256"] {
            let token = issuer.sign(&json!({ "header": { "alg": alg }, "claims": { "sub": "admin" } }))?;
            shows(&whoami(&token)?, &[r#""sso:admin""#, r#"["operator:shop-"]"#])?;
        }
        with_token(node, &valid).post("/v1/topics", &json!({ "name": "shop-orders" }))?.ok()?;
        ensure!(with_token(node, &valid).post("/v1/topics", &json!({ "name": "payroll" }))?.status == 403);

        let kafka = Kafka { folder, node, ca: file(folder, "ca.pem", &authority(node)?)? };
        kafka.clients_fetch_their_tokens(&format!("{}/token", issuer.url))?;
        for (token, reason) in flawed(&issuer)? {
            shows(&whoami(&token)?, &[reason])?;
            shows(&kafka.librdkafka(json!({}), &["shop-orders", &token])?, &["_AUTHENTICATION"])?;
            wait_until(LIMIT, "Kafka's refusal is audited", || says(node, "audit --action Sasl", reason))?;
            ensure!(!(node.cli(&["audit"])?.text() + &node.log()).contains(&token));
        }

        let unknown_key = issuer.sign(&json!({ "header": { "kid": "next" } }))?;
        issuer.process.kill()?;
        shows(&whoami(&unknown_key)?, &["no usable answer from the issuer"])?;
        says(node, &configure, "no usable answer from the issuer")?;
        shows(&whoami(&valid)?, &["sso:signed"])?;
        issuer.start_with_new_keys()?;
        let rotated = issuer.sign(&json!({}))?;
        shows(&whoami(&rotated)?, &["sso:signed"])?;
        shows(&whoami(&valid)?, &["does not publish"])?;
        says(node, "sso revoke shop operator:shop-", "nobody can log in")?;
        shows(&whoami(&rotated)?, &["no group that has a role"])
    });
}

/// Each with the reason for which it must be refused.
fn flawed(issuer: &Issuer) -> anyhow::Result<Vec<(String, &'static str)>> {
    let header = |header| issuer.sign(&json!({ "header": header }));
    let claims = |claims| issuer.sign(&json!({ "claims": claims }));
    let (ann, bob) = (claims(json!({ "sub": "ann" }))?, claims(json!({ "sub": "bob" }))?);
    let spliced: Vec<_> = ann.split('.').take(2).chain(bob.split('.').skip(2)).collect();
    Ok(vec![
        (claims(json!({ "exp": 1_000_000_000 }))?, "has expired"),
        (claims(json!({ "aud": "wiki" }))?, "another audience"),
        (claims(json!({ "iss": format!("{}/other", issuer.url) }))?, "another issuer"),
        (claims(json!({ "groups": ["chess"] }))?, "no group that has a role"),
        (header(json!({ "alg": "none" }))?, "not signed"),
        (header(json!({ "alg": "HS256" }))?, "has the algorithm"),
        (spliced.join("."), "wrong signature"),
    ])
}

struct Kafka<'a> {
    folder: &'a Folder,
    node: &'a Node,
    ca: String,
}

impl Kafka<'_> {
    fn clients_fetch_their_tokens(&self, endpoint: &str) -> anyhow::Result<()> {
        let settings = json!({
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": endpoint,
            "sasl.oauthbearer.client.id": "service",
            "sasl.oauthbearer.client.secret": "of-service",
        });
        shows(&self.librdkafka(settings.clone(), &["shop-orders"])?, &["written"])?;
        shows(&self.librdkafka(settings, &["payroll"])?, &["TOPIC_AUTHORIZATION_FAILED"])?;
        self.java(endpoint)?;
        let records = self.node.cli(&["topic", "consume", "shop-orders"])?.text();
        shows(&records, &["from librdkafka", "from Java"])
    }

    fn librdkafka(&self, mut settings: Value, arguments: &[&str]) -> anyhow::Result<String> {
        settings["bootstrap.servers"] = self.node.kafka.to_string().into();
        settings["security.protocol"] = "SASL_SSL".into();
        settings["sasl.mechanism"] = "OAUTHBEARER".into();
        settings["ssl.ca.location"] = self.ca.clone().into();
        let (mut command, logs) = (python("with_oauth.py")?, tempfile::tempdir()?);
        command.arg(settings.to_string()).args(arguments).env("no_proxy", "*");
        Ok(Process::start(&mut command, "librdkafka", logs.path())?.wait(LIMIT)?.text())
    }

    fn java(&self, endpoint: &str) -> anyhow::Result<()> {
        let (ca, package) = (&self.ca, "org.apache.kafka.common.security.oauthbearer");
        let settings = format!(
            "security.protocol=SASL_SSL
             ssl.truststore.type=PEM
             ssl.truststore.location={ca}
             sasl.mechanism=OAUTHBEARER
             sasl.oauthbearer.token.endpoint.url={endpoint}
             sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler
             sasl.jaas.config={package}.OAuthBearerLoginModule required clientId=\"service\" clientSecret=\"of-service\";"
        );
        let mut command = java()?.light_command("org.apache.kafka.tools.ConsoleProducer");
        command.env("JAVA_TOOL_OPTIONS", format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={endpoint}"));
        command.args(["--bootstrap-server", &self.node.kafka.to_string(), "--topic", "shop-orders", "--sync"]);
        command.args(["--command-config", &file(self.folder, "java.properties", &settings)?]);
        let input = File::open(file(self.folder, "input", "from Java\n")?)?;
        let finished =
            Process::start_with_input(&mut command, input.into(), "java", self.folder.path())?.wait(LIMIT)?;
        ensure!(finished.status.success(), "{}", finished.text());
        Ok(())
    }
}
