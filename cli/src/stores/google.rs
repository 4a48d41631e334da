//! The settings for Google Cloud Storage, which are the library's variables.

use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Setting};

use super::{settings, variable};

/// Reads the settings.
pub fn builder() -> GoogleCloudStorageBuilder {
    let account = variable("SERVICE_ACCOUNT").map(|path| (Setting::ServiceAccount, path));
    account
        .into_iter()
        .chain(settings("GOOGLE_"))
        .fold(GoogleCloudStorageBuilder::new(), |builder, (setting, value)| {
            builder.with_config(setting, value)
        })
}
