//! Chooses the source of credentials, and checks its values: `object_store` panics on one that fits in no header.

use super::aws_endpoint;
use super::profile;
use crate::bucket::{Credential, Env, Failure, Issuer, read_credentials};
use crate::location::{self, is_token};
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use std::fmt;
use std::sync::Arc;

const REMEDY: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
const ROLE_REMEDY: &str = "check the IAM role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
const KEYS: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

pub(super) enum Credentials {
    Static(Arc<AwsCredential>),
    /// Read for each request, so that keys can be rotated.
    Profile {
        file: String,
        name: String,
    },
    Role {
        source: Source,
        issuer: Issuer<AwsCredential>,
    },
}

pub(super) enum Source {
    WebIdentity { token_file: String },
    PodIdentity { token_file: String },
    Task,
    Instance,
}

impl Credentials {
    /// Sends no request. `builder` has the transport for those that a role needs later.
    pub fn choose(env: Env<'_>, region: &str, builder: AmazonS3Builder) -> Result<Self, String> {
        let keys = KEYS.map(|key| env.get(key));
        if keys[0].or(keys[1]).is_some() {
            return complete(keys).map(Self::Static);
        }
        let (name, file) = (env.get("AWS_PROFILE"), env.get("AWS_SHARED_CREDENTIALS_FILE"));
        let web_identity = env.get("AWS_WEB_IDENTITY_TOKEN_FILE").zip(env.get("AWS_ROLE_ARN"));
        if name.is_some() || web_identity.is_none() {
            let is_explicit = name.or(file).is_some();
            let default = format!("{}/.aws/credentials", env.get("HOME").unwrap_or_default());
            let (file, name) = (file.unwrap_or(&default), name.unwrap_or("default"));
            match from_profile(file, name) {
                Ok(_) => return Ok(Self::Profile { file: file.to_owned(), name: name.to_owned() }),
                Err(error) if is_explicit => return Err(error),
                Err(_) => {}
            }
        }
        let (source, builder) = role(env, web_identity, region, builder)?;
        let provider = builder.build().map_err(|error| error.to_string())?.credentials().clone();
        let issuer = |name| Issuer::new(name, ROLE_REMEDY, provider);
        let issuer = match source {
            Source::WebIdentity { .. } => issuer("STS"),
            Source::PodIdentity { .. } => issuer("the Pod Identity agent"),
            Source::Task => issuer("the ECS agent"),
            Source::Instance => issuer("the instance metadata service").last_resort(),
        };
        Ok(Self::Role { source, issuer })
    }

    pub async fn current(&self) -> Result<Arc<AwsCredential>, Failure> {
        match self {
            Self::Static(credential) => Ok(credential.clone()),
            Self::Profile { file, name } => from_profile(file, name),
            Self::Role { source, issuer } => {
                source.check_token_file().map_err(Failure::credentials)?;
                Ok(issuer.get().await?)
            }
        }
        .map_err(Failure::credentials)
    }
}

impl Source {
    fn check_token_file(&self) -> Result<(), String> {
        match self {
            Self::WebIdentity { token_file } if is_token(read_credentials(token_file)?.trim()) => Ok(()),
            Self::PodIdentity { token_file } if is_token(&read_credentials(token_file)?) => Ok(()),
            Self::WebIdentity { token_file } | Self::PodIdentity { token_file } => {
                Err(format!("{token_file} must hold one token, without line breaks"))
            }
            Self::Task | Self::Instance => Ok(()),
        }
    }
}

fn role(
    env: Env<'_>,
    web_identity: Option<(&str, &str)>,
    region: &str,
    builder: AmazonS3Builder,
) -> Result<(Source, AmazonS3Builder), String> {
    let url = |names: &[&str]| env.checked("endpoint", names).map(|url| url.and_then(location::endpoint));
    if let Some((token_file, arn)) = web_identity {
        let sts = url(&["AWS_ENDPOINT_URL_STS"])?.unwrap_or_else(|| aws_endpoint("sts", region));
        if !sts.starts_with("https:") {
            return Err("AWS_ENDPOINT_URL_STS must be an https URL".into());
        }
        let builder = builder
            .with_config(Key::WebIdentityTokenFile, token_file)
            .with_config(Key::RoleArn, arn)
            .with_config(Key::RoleSessionName, env.get("AWS_ROLE_SESSION_NAME").unwrap_or("oxetcd"))
            .with_config(Key::StsEndpoint, sts);
        Ok((Source::WebIdentity { token_file: token_file.to_owned() }, builder))
    } else if let Some(path) = env.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
        if !path.starts_with('/') || path.parse::<http::Uri>().is_err() {
            return Err("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must be the path of a URL".into());
        }
        Ok((Source::Task, builder.with_config(Key::ContainerCredentialsRelativeUri, path)))
    } else if let Some(agent) = url(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"])? {
        let token_file = env
            .get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
            .ok_or("AWS_CONTAINER_CREDENTIALS_FULL_URI needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?;
        let builder = builder
            .with_config(Key::ContainerCredentialsFullUri, agent)
            .with_config(Key::ContainerAuthorizationTokenFile, token_file);
        Ok((Source::PodIdentity { token_file: token_file.to_owned() }, builder))
    } else if env.get("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        Err(format!("no S3 credentials; {REMEDY}"))
    } else if let Some(service) = url(&["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"])? {
        Ok((Source::Instance, builder.with_metadata_endpoint(service)))
    } else {
        Ok((Source::Instance, builder))
    }
}

fn from_profile(file: &str, name: &str) -> Result<Arc<AwsCredential>, String> {
    let text = read_credentials(file)?;
    complete(KEYS.map(|key| profile::value(&text, name, key)))
        .map_err(|error| format!("profile {name:?} in {file}: {error}"))
}

fn complete(keys: [Option<&str>; 3]) -> Result<Arc<AwsCredential>, String> {
    let [Some(key_id), Some(secret_key), token] = keys.map(|key| key.map(str::to_owned)) else {
        return Err(format!("incomplete S3 credentials; {REMEDY}"));
    };
    checked(Arc::new(AwsCredential { key_id, secret_key, token }))
}

fn checked(credential: Arc<AwsCredential>) -> Result<Arc<AwsCredential>, String> {
    if credential.fits_in_header() {
        return Ok(credential);
    }
    Err("the access key ID and the session token must each be one line of ASCII".into())
}

impl Credential for AwsCredential {
    fn fits_in_header(&self) -> bool {
        is_token(&self.key_id) && self.token.as_deref().is_none_or(is_token)
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Credentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        Ok(self.current().await?)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}
