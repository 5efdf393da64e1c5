//! `forestay token`: creates, lists and deletes join tokens, as administrator of the cluster.

use std::fmt::{Display, Write};

use anyhow::{Context, Result, ensure};
use api_client::{Client, Error, Selection};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::{certificates::Holder, keyring::Keyring};
use jiff::{SignedDuration, Timestamp};
use process_runtime::tls::{fingerprint, fingerprints};
use proto::k8s::{core::v1::Secret, meta::v1::DeleteOptions};

use super::{
    token::{self, MachineKind, Token, TokenRecord},
    token_hmac::HmacKey,
};

/// Default lifetime of a node's token; the same as kubeadm's.
const NODE_HOURS: i64 = 24;
/// Default lifetime of the other tokens. They give the CA keys or a vote, so it is shorter.
const MASTER_HOURS: i64 = 2;

/// Creates a token, and deletes expired ones.
///
/// # Errors
/// Returns an error if this machine is not a master, or its API server does not respond.
pub async fn create(
    local: &LocalMachine,
    kind: MachineKind,
    ttl: Option<SignedDuration>,
    description: String,
) -> Result<Token> {
    let (client, now) = (admin_client(local)?, Timestamp::now());
    let hours = if kind == MachineKind::Node { NODE_HOURS } else { MASTER_HOURS };
    let ttl = ttl.unwrap_or(SignedDuration::from_hours(hours));
    ensure!(
        !ttl.is_negative(),
        "--ttl {ttl:#} is negative: specify the token's lifetime, such as 24h, or 0s for no expiration"
    );
    let expires = if ttl.is_zero() { None } else { Some(now.checked_add(ttl).context("--ttl is too long")?) };
    let authority = match Keyring::saved(&local.directories().pki())? {
        Some(keyring) => keyring.api_authority().certificate.clone(),
        None => local.certificates().cluster_ca()?,
    };
    let token = Token::create(fingerprint(&authority)?);
    let record = TokenRecord::of(&token, kind, expires, description);
    let key = (kind != MachineKind::Node).then(|| local.certificates().cluster_key()).transpose()?;
    let created = client.create(&record.to_secret()).await.context("cannot store the token")?;
    if let Some(key) = key {
        // The data as it was sent: a webhook may have changed what was stored.
        let mut signed = Secret { metadata: created.metadata, ..record.to_secret() };
        HmacKey::of(&key).sign(&mut signed);
        client.update(&signed).await.context("cannot sign the token")?;
    }
    for old in list(&client).await?.iter().filter(|record| record.is_expired(now)) {
        // Another master may have deleted it already.
        let _ = remove(&client, &old.id).await;
    }
    Ok(token)
}

/// The commands with which other machines join a new cluster, each with a new token.
///
/// # Errors
/// Returns an error if this machine is not a master, or its API server does not respond.
pub async fn join_commands(local: &LocalMachine) -> Result<String> {
    let mut text = String::from("The cluster is ready.\n");
    for (machine, kind, hours) in
        [("additional master", MachineKind::Master, MASTER_HOURS), ("node", MachineKind::Node, NODE_HOURS)]
    {
        let token = create(local, kind, None, "created with the cluster".to_owned()).await?;
        write!(text, "\nOn each {machine}, within {hours} hours:\n\n    {}", join_command(local, kind, &token))?;
    }
    text.push_str("\nRun `forestay token create` to create more tokens.\n");
    Ok(text)
}

/// Deletes the tokens that do not name one of the trusted CAs, including those that name none.
pub async fn delete_untrusted_tokens(client: &Client, trusted_pem: &str) -> Result<()> {
    let trusted = fingerprints(trusted_pem)?;
    for record in list(client).await?.iter().filter(|record| record.ca.is_none_or(|ca| !trusted.contains(&ca))) {
        match remove(client, &record.id).await {
            Ok(()) | Err(Error::NotFound(_)) => {}
            Err(error) => return Err(error).with_context(|| format!("cannot delete the join token {}", record.id)),
        }
    }
    Ok(())
}

pub fn join_command(local: &LocalMachine, command: impl Display, token: &Token) -> String {
    let master = process_runtime::tls::authority(&local.advertise_address().to_string(), local.api_port);
    format!("forestay {command} --join {master} --token {token}\n")
}

pub fn admin_client(local: &LocalMachine) -> Result<Client> {
    local.client_as(&Holder::Admin).context("only a master can manage tokens")
}

pub async fn list(client: &Client) -> Result<Vec<TokenRecord>> {
    let all = client.list::<Secret>(token::NAMESPACE, Selection::default());
    let (secrets, _) = all.await.context("cannot list the tokens")?;
    Ok(secrets.iter().filter_map(TokenRecord::read).collect())
}

pub async fn remove(client: &Client, id: &str) -> Result<(), Error> {
    client.delete::<Secret>(token::NAMESPACE, &token::object_name(id), DeleteOptions::default()).await?;
    Ok(())
}

pub fn table(tokens: &[TokenRecord], now: Timestamp) -> String {
    let mut text = format!("{:<8}{:<8}{:<28}{}\n", "ID", "FOR", "EXPIRES", "DESCRIPTION");
    for TokenRecord { id, kind, expires, description, .. } in tokens {
        let expires = match expires {
            None => "never".to_owned(),
            Some(at) if *at <= now => "expired".to_owned(),
            Some(at) => at.to_string(),
        };
        text.push_str(format!("{id:<8}{:<8}{expires:<28}{description}", kind.to_string()).trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_tokens_shows_none_of_their_secrets() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let token = Token { id: "abcdef".into(), secret: "0123456789abcdef".into(), authority: [0; 32] };
        let tokens = [
            TokenRecord::of(&token, MachineKind::Node, Some(at(100)), "for w1".into()),
            TokenRecord::of(&token, MachineKind::Master, None, String::new()),
        ];
        let expected = "ID      FOR     EXPIRES                     DESCRIPTION\n\
                        abcdef  node    1970-01-01T00:01:40Z        for w1\n\
                        abcdef  master  never\n";
        assert_eq!(table(&tokens, at(99)), expected);
        assert!(table(&tokens, at(100)).contains("expired"));
    }
}
