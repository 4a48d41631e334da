//! The settings for S3: the library's variables, and for settings that those leave unset, the
//! variables and files of the AWS CLI.
//!
//! Source: "Configuration and credential file settings" in the user guide of the AWS CLI.

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
};

use configparser::ini::Ini;
use etcdsnap_engine::{FlattenedError, SystemFault, internal::edited};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use object_store::{
    Certificate, ClientConfigKey, ClientOptions,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as Setting, Checksum},
};

use super::{link::Connector, settings, variable, variables};

/// What to add to the error of the last source of credentials.
pub const NO_CREDENTIALS: &str = "; there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or choose a profile with AWS_PROFILE";

/// The keys of a profile that hold credentials.
const CREDENTIALS: [(&str, Setting); 6] = [
    ("aws_access_key_id", Setting::AccessKeyId),
    ("aws_secret_access_key", Setting::SecretAccessKey),
    ("aws_session_token", Setting::Token),
    ("web_identity_token_file", Setting::WebIdentityTokenFile),
    ("role_arn", Setting::RoleArn),
    ("role_session_name", Setting::RoleSessionName),
];
/// The keys of a profile whose credentials only the AWS CLI can get.
const UNSUPPORTED_SOURCES: [&str; 6] = [
    "source_profile",
    "credential_source",
    "sso_session",
    "sso_start_url",
    "login_session",
    "credential_process",
];

/// Reads the credentials, region, endpoint and CA bundle. A variable takes precedence over the
/// profile.
pub fn builder(mut connector: Connector) -> io::Result<AmazonS3Builder> {
    let mut builder = settings("AWS_").fold(AmazonS3Builder::new(), |builder, (setting, value)| {
        builder.with_config(setting, value)
    });
    let configured = |builder: &AmazonS3Builder, settings: &[Setting]| {
        settings.iter().find_map(|setting| builder.get_config_value(setting))
    };
    let has_credentials =
        configured(&builder, &[Setting::AccessKeyId, Setting::WebIdentityTokenFile]).is_some();
    let profile = match Profile::read() {
        // A run that has its credentials does not depend on the files.
        Err(_) if has_credentials => Profile::default(),
        profile => profile?,
    };
    if !has_credentials {
        builder = profile
            .credentials()?
            .into_iter()
            .fold(builder, |builder, (setting, value)| builder.with_config(setting, value));
    }
    if let (None, Some(region)) = (configured(&builder, &[Setting::Region]), profile.get("region"))
    {
        builder = builder.with_region(region);
    }

    let endpoint = configured(&builder, &[Setting::S3Endpoint, Setting::Endpoint]);
    let endpoint = endpoint.map_or_else(|| profile.endpoint(), |url| Ok(Some(url)))?;
    if let Some(endpoint) = endpoint {
        let allows_http = configured(&builder, &[Setting::Client(ClientConfigKey::AllowHttp)])
            .is_some_and(|value| value != "false");
        if endpoint.starts_with("http://") && !allows_http {
            return Err(io::Error::other(format!(
                "the endpoint {endpoint} does not use TLS: set AWS_ALLOW_HTTP=true to allow unencrypted connections"
            )));
        } else if !endpoint.contains("://") {
            return Err(io::Error::other(format!(
                "the endpoint {endpoint} is missing a scheme: prefix it with https://"
            )));
        }
        builder = builder.with_endpoint(endpoint);
    }

    if let Some(bundle) = variable("AWS_CA_BUNDLE").or_else(|| profile.get("ca_bundle")) {
        let certificates = crate::tls::certificates(Path::new(&bundle));
        let certificates = certificates.map_err(|error| {
            let message = format!("AWS_CA_BUNDLE or ca_bundle: {error:#}");
            io::Error::other(FlattenedError::new(message, SystemFault::of(error.as_ref())))
        })?;
        connector.authorities =
            certificates.iter().map(|der| Certificate::from_der(der)).collect::<Result<_, _>>()?;
    }

    // Without any of these, the library would ask the instance metadata service.
    let credential_sources = [
        Setting::AccessKeyId,
        Setting::WebIdentityTokenFile,
        Setting::ContainerCredentialsRelativeUri,
        Setting::ContainerCredentialsFullUri,
    ];
    let may_use_metadata = variable("AWS_EC2_METADATA_DISABLED")
        .is_none_or(|value| !value.eq_ignore_ascii_case("true"));
    if configured(&builder, &credential_sources)
        .or_else(|| variable("AWS_SKIP_SIGNATURE"))
        .is_none()
        && !may_use_metadata
    {
        return Err(io::Error::other(format!("AWS_EC2_METADATA_DISABLED is set{NO_CREDENTIALS}")));
    }
    Ok(builder.with_http_connector(connector))
}

/// Returns the same settings with a SHA-256 checksum in each upload.
pub fn with_checksums(builder: &AmazonS3Builder, is_multipart: bool) -> AmazonS3Builder {
    let builder = builder.clone().with_checksum_algorithm(Checksum::SHA256);
    if is_multipart {
        return builder;
    }
    // Some stores only see the checksum of a single request if this header names it. The library
    // signs only the headers in its client options, and has no way to add to those that it has read
    // from the variables.
    let headers = HeaderMap::from_iter([(
        HeaderName::from_static("x-amz-sdk-checksum-algorithm"),
        HeaderValue::from_static("SHA256"),
    )]);
    let client_settings = variables("AWS_")
        .filter_map(|(name, value)| Some((name.strip_prefix("aws_")?.parse().ok()?, value)));
    let options = client_settings
        .fold(ClientOptions::new(), |options, (key, value)| options.with_config(key, value));
    builder.with_client_options(options.with_default_headers(headers))
}

/// A profile of the AWS CLI.
#[derive(Default)]
struct Profile {
    /// The name of the profile, or `None` if no variable chooses one.
    name: Option<String>,
    keys: HashMap<String, Option<String>>,
}

impl Profile {
    /// Reads the chosen profile, or else the default one, which need not exist.
    fn read() -> io::Result<Self> {
        let chosen = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
        let name = chosen.as_deref().unwrap_or("default");
        let path = |variable_name, file| {
            let home = || Some(PathBuf::from(variable("HOME")?).join(".aws").join(file));
            variable(variable_name).map(PathBuf::from).or_else(home).unwrap_or_default()
        };
        let (config, credentials) =
            (path("AWS_CONFIG_FILE", "config"), path("AWS_SHARED_CREDENTIALS_FILE", "credentials"));

        // Later sections win.
        let mut sections = read_sections(&config, |title| {
            title == ["profile", name] || (title == [name] && name == "default")
        })?;
        sections.extend(read_sections(&credentials, |title| title.join(" ") == name)?);
        if sections.is_empty() && name != "default" {
            let (config, credentials) = (config.display(), credentials.display());
            return Err(io::Error::other(format!(
                "AWS_PROFILE selects the profile {name}, which was not found in {config} or {credentials}"
            )));
        }
        Ok(Self { keys: sections.into_iter().flatten().collect(), name: chosen })
    }

    fn get(&self, key: &str) -> Option<String> {
        self.keys.get(key)?.clone().filter(|value| !value.is_empty())
    }

    /// Returns the profile's credentials. Fails if it uses a source that only the AWS CLI supports.
    fn credentials(&self) -> io::Result<Vec<(Setting, String)>> {
        // The AWS CLI prefers these sources to the keys beside them, except for
        // `credential_process`.
        let has_keys = self.get("aws_access_key_id").is_some();
        let is_used =
            |key: &&str| self.get(key).is_some() && !(has_keys && *key == "credential_process");
        let name = self.name.as_deref().unwrap_or("default");
        if let Some(key) = UNSUPPORTED_SOURCES.into_iter().find(is_used) {
            return Err(io::Error::other(format!(
                "the profile {name} (AWS_PROFILE) uses {key}, which etcdsnap does not support: run `eval \"$(aws configure export-credentials --profile {name} --format env)\"` first"
            )));
        }
        Ok(CREDENTIALS
            .into_iter()
            .filter_map(|(key, setting)| Some((setting, self.get(key)?)))
            .collect())
    }

    /// Returns the profile's `endpoint_url`. Fails if the profile refers to a `services` section.
    fn endpoint(&self) -> io::Result<Option<String>> {
        match self.get("services") {
            // Without its endpoint, the request would go to Amazon.
            Some(_) => Err(io::Error::other(
                "the profile (AWS_PROFILE) uses `services`, which etcdsnap does not read: set AWS_ENDPOINT_URL",
            )),
            None => Ok(self.get("endpoint_url")),
        }
    }
}

/// Reads the sections of a file whose titles have the wanted words. A missing file has none.
fn read_sections(
    path: &Path,
    is_wanted: impl Fn(&[&str]) -> bool,
) -> io::Result<Vec<HashMap<String, Option<String>>>> {
    let file_error = |why: String, fault| {
        io::Error::other(FlattenedError::new(format!("{}: {why}", path.display()), fault))
    };
    let text = match edited::read_text(path) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            return Ok(Vec::new());
        }
        text => text.map_err(|error| file_error(error.to_string(), SystemFault::of(&error)))?,
    };

    let mut ini = Ini::new_cs();
    // A secret may contain `#` and `;`.
    ini.set_inline_comment_symbols(Some(&[]));
    let sections = ini.read(text).map_err(|why| file_error(why, None))?;
    let wanted = sections
        .into_iter()
        .filter(|(title, _)| is_wanted(&Vec::from_iter(title.split_whitespace())));
    Ok(wanted
        .map(|(_, keys)| keys.into_iter().map(|(key, value)| (key.to_lowercase(), value)).collect())
        .collect())
}
