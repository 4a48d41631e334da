//! The settings for Google Cloud Storage, which are the library's variables.

use std::path::Path;

use etcdsnap_engine::internal::edited;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Setting};

use super::{settings, variable};

/// Reads the settings from `SERVICE_ACCOUNT` and the `GOOGLE_*` variables.
pub fn builder() -> GoogleCloudStorageBuilder {
    let account = variable("SERVICE_ACCOUNT").map(|path| (Setting::ServiceAccount, path));
    let (mut accounts, mut other_settings): (Vec<_>, Vec<_>) = account
        .into_iter()
        .chain(settings("GOOGLE_"))
        .partition(|(setting, _)| *setting == Setting::ServiceAccount);

    // The library reads only plain UTF-8, so it gets the file's text. It gets the path if it has to
    // report that the file is unreadable, or that there are two keys.
    if let Some((_, path)) = accounts.pop() {
        let has_key =
            other_settings.iter().any(|(setting, _)| *setting == Setting::ServiceAccountKey);
        other_settings.push(match edited::read_text(Path::new(&path)) {
            Ok(key) if !has_key => (Setting::ServiceAccountKey, key),
            _ => (Setting::ServiceAccount, path),
        });
    }
    other_settings
        .into_iter()
        .fold(GoogleCloudStorageBuilder::new(), |builder, (setting, value)| {
            builder.with_config(setting, value)
        })
        // The library retries a single deletion, but not a part of a batch.
        .with_disable_bulk_delete(true)
}
