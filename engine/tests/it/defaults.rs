//! The rule for defaults: an API server adds some when it reads an object.

use serde_json::Value;

/// Removes what an API server adds when it reads an object, because we show the stored object.
pub fn without_defaults(mut shown: Value, stored: &Value) -> Value {
    match shown["kind"].as_str() {
        Some("PersistentVolumeClaim") if stored["status"].get("phase").is_none() => {
            assert_eq!(shown["status"]["phase"], "Pending");
            shown["status"].as_object_mut().unwrap().remove("phase");
        }
        Some("StatefulSet") => {
            let templates = shown["spec"]["volumeClaimTemplates"].as_array_mut();
            for template in templates.into_iter().flatten() {
                let fields = template.as_object_mut().unwrap();
                assert_eq!(fields.remove("apiVersion").unwrap(), "v1");
                assert_eq!(fields.remove("kind").unwrap(), "PersistentVolumeClaim");
            }
        }
        Some("Job") if stored["metadata"].get("labels").is_none() => {
            let labels = shown["metadata"].as_object_mut().unwrap().remove("labels");
            assert_eq!(labels.as_ref(), stored["spec"]["template"]["metadata"].get("labels"));
        }
        // 1.21 adds the volume with the token after it has set the defaults.
        Some("Pod") => {
            let volumes = shown["spec"].get_mut("volumes").and_then(Value::as_array_mut);
            for (at, volume) in volumes.into_iter().flatten().enumerate() {
                let stored = &stored["spec"]["volumes"][at]["projected"];
                if stored.is_object() && stored.get("defaultMode").is_none() {
                    let mode = volume["projected"].as_object_mut().unwrap().remove("defaultMode");
                    assert_eq!(mode.unwrap(), 0o644);
                }
            }
        }
        _ => {}
    }
    shown
}
