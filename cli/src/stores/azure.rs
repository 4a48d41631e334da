//! The settings for Azure: the library's variables, and for settings that those leave unset, the
//! variables of the Azure CLI.
//!
//! Source: "Configure Azure Storage connection strings" in the documentation of Azure Storage.

use std::{collections::HashMap, io};

use object_store::azure::{AzureConfigKey as Setting, MicrosoftAzureBuilder};

use super::{settings, variable};

/// The variables of the Azure CLI that the library does not know.
const CLI_VARIABLES: [(&str, Setting); 3] = [
    ("AZURE_STORAGE_ACCOUNT", Setting::AccountName),
    ("AZURE_STORAGE_KEY", Setting::AccessKey),
    ("AZURE_STORAGE_SERVICE_ENDPOINT", Setting::Endpoint),
];
const CONNECTION_VARIABLE: &str = "AZURE_STORAGE_CONNECTION_STRING";

/// Reads the settings, and fails if they name neither a storage account nor the emulator.
pub fn builder() -> io::Result<MicrosoftAzureBuilder> {
    let identity = variable("IDENTITY_ENDPOINT").map(|url| (Setting::MsiEndpoint, url));
    let mut builder = settings("AZURE_")
        .chain(identity)
        .fold(MicrosoftAzureBuilder::new(), |builder, (setting, value)| {
            builder.with_config(setting, value)
        });

    // The library's variables may name another account than those of the CLI.
    let has_account = builder.get_config_value(&Setting::AccountName).is_some();
    let mut settings = match variable(CONNECTION_VARIABLE).filter(|_| !has_account) {
        Some(text) => parse_connection_string(&text)?,
        None => CLI_VARIABLES
            .into_iter()
            .filter_map(|(name, setting)| Some((setting, variable(name)?)))
            .collect(),
    };
    if variable("AZURE_STORAGE_AUTH_MODE").is_some_and(|mode| mode == "login") {
        settings.retain(|(setting, _)| *setting != Setting::AccessKey);
        builder = builder.with_use_azure_cli(true);
    }

    for (setting, value) in settings {
        // The Azure CLI accepts an endpoint without TLS, with no further setting.
        if setting == Setting::Endpoint && value.starts_with("http://") {
            builder = builder.with_allow_http(true);
        }
        if setting == Setting::UseEmulator || builder.get_config_value(&setting).is_none() {
            builder = builder.with_config(setting, value);
        }
    }

    let is_emulator =
        builder.get_config_value(&Setting::UseEmulator).is_some_and(|value| value != "false");
    if builder.get_config_value(&Setting::AccountName).is_none() && !is_emulator {
        return Err(io::Error::other(format!(
            "no storage account is configured: set AZURE_STORAGE_ACCOUNT or {CONNECTION_VARIABLE}"
        )));
    }
    Ok(builder)
}

/// Reads a connection string. No error shows it, because it has the key.
fn parse_connection_string(text: &str) -> io::Result<Vec<(Setting, String)>> {
    let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    let fields: HashMap<_, _> =
        pairs.map(|(name, value)| (name.trim().to_lowercase(), value.trim())).collect();
    let field = |name: &str| fields.get(name).copied();
    if field("usedevelopmentstorage").is_some() {
        return Ok(vec![(Setting::UseEmulator, "true".to_owned())]);
    }

    // A string with a shared access signature only has the endpoint.
    let account_in_endpoint = || {
        let (host, path) = field("blobendpoint")?
            .split_once("://")
            .map(|(_, rest)| rest.split_once('/').unwrap_or((rest, "")))?;
        Some(path.trim_matches('/'))
            .filter(|path| !path.is_empty())
            .or_else(|| host.split('.').next())
    };
    let account = field("accountname").or_else(account_in_endpoint);
    let account = account.ok_or_else(|| {
        io::Error::other(format!("{CONNECTION_VARIABLE} has neither AccountName nor BlobEndpoint"))
    })?;

    let (scheme, suffix) = (
        field("defaultendpointsprotocol").unwrap_or("https"),
        field("endpointsuffix").unwrap_or("core.windows.net"),
    );
    let endpoint = field("blobendpoint")
        .map_or_else(|| format!("{scheme}://{account}.blob.{suffix}"), str::to_owned);
    let secrets = [
        (Setting::AccessKey, field("accountkey")),
        (Setting::SasKey, field("sharedaccesssignature")),
    ];
    let secrets =
        secrets.into_iter().filter_map(|(setting, value)| Some((setting, value?.to_owned())));
    Ok(secrets
        .chain([(Setting::AccountName, account.to_owned()), (Setting::Endpoint, endpoint)])
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_string_gives_the_account_its_endpoint_and_its_secret() {
        let values = |text| {
            Vec::from_iter(
                parse_connection_string(text).unwrap().into_iter().map(|(_, value)| value),
            )
        };
        let of_portal =
            "DefaultEndpointsProtocol=https;AccountName=a;AccountKey=k==;EndpointSuffix=example";
        assert_eq!(values(of_portal), ["k==", "a", "https://a.blob.example"]);
        let signed = "BlobEndpoint=https://b.blob.example/;SharedAccessSignature=sv=1&sig=x";
        assert_eq!(values(signed), ["sv=1&sig=x", "b", "https://b.blob.example/"]);
        assert!(
            !parse_connection_string("AccountKey=secret")
                .unwrap_err()
                .to_string()
                .contains("secret")
        );
    }
}
