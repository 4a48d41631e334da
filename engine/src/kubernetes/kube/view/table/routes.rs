//! Rows for OpenShift's routes, with the columns of `oc get`.

use serde_json::Value;

use super::{super::lookup::Lookup, Kind, name};

pub(super) const KINDS: &[Kind] =
    &[Kind("Route", "Name, Host/Port, Path, Services, Port, Termination, Wildcard", |o, _| {
        let (path, wildcard) =
            (o.display_or("spec.path", ""), o.display_or("spec.wildcardPolicy", ""));
        let port = o.display_or("spec.port.targetPort", "<all>");
        vec![name(o), host(o), path, services(o), port, termination(o), wildcard]
    })];

/// Formats the host that the routers have admitted, with the number of rejections or of further
/// hosts. If no router has admitted it, returns the reason for the last rejection, or `Pending`.
fn host(route: &Value) -> String {
    let (requested, ingresses) = (route.text("spec.host"), route.items("status.ingress"));
    let admitted = |status: &'static str| {
        ingresses.iter().filter_map(move |ingress| {
            let mut conditions = ingress.items("conditions").iter();
            let condition = conditions.find(|it| it.text("type") == "Admitted")?;
            (condition.text("status") == status).then_some((ingress, condition))
        })
    };
    let hosts: Vec<&str> = admitted("True").map(|(ingress, _)| ingress.text("host")).collect();
    let reasons: Vec<&str> =
        admitted("False").map(|(_, condition)| condition.text("reason")).collect();

    let host = hosts.iter().find(|host| **host == requested).or(hosts.last());
    match (host, reasons.last()) {
        _ if ingresses.is_empty() => requested.to_owned(),
        (None, None) => "Pending".to_owned(),
        (None, Some(reason)) => (*reason).to_owned(),
        (Some(host), Some(_)) => format!("{host} ... {} rejected", reasons.len()),
        (Some(host), None) if hosts.len() > 1 => format!("{host} ... {} more", hosts.len() - 1),
        (Some(host), None) => (*host).to_owned(),
    }
}

/// Returns the services, with their shares of the requests unless one gets all.
fn services(route: &Value) -> String {
    let others = route.items("spec.alternateBackends");
    let backends = || std::iter::once(route.at("spec.to")).chain(others);
    let total: i128 = backends().map(|backend| i128::from(backend.int("weight"))).sum();
    let shown = backends().map(|backend| {
        let name = backend.text("name");
        if !backend.has("weight") || (others.is_empty() && total != 0) {
            return name.to_owned();
        }
        let share = (i128::from(backend.int("weight")) * 100).checked_div(total);
        format!("{name}({}%)", share.unwrap_or_default())
    });
    shown.collect::<Vec<_>>().join(",")
}

/// Returns where TLS ends, and what happens to requests without it.
fn termination(route: &Value) -> String {
    match (route.text("spec.tls.termination"), route.text("spec.tls.insecureEdgeTerminationPolicy"))
    {
        (termination, "") => termination.to_owned(),
        ("", insecure) => format!("default/{insecure}"),
        (termination, insecure) => format!("{termination}/{insecure}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_route_shows_its_routers_and_the_shares_of_its_services() {
        let ingress = |status| json!({"host": "a", "conditions": [{"type": "Admitted", "status": status, "reason": "Taken"}]});
        for (states, shown) in [
            (&[][..], "a"),
            (&["Unknown"], "Pending"),
            (&["False"], "Taken"),
            (&["True", "False"], "a ... 1 rejected"),
            (&["True", "True"], "a ... 1 more"),
        ] {
            let all: Vec<_> = states.iter().map(ingress).collect();
            assert_eq!(host(&json!({"spec": {"host": "a"}, "status": {"ingress": all}})), shown);
        }
        let (old, new) = (json!({"name": "old", "weight": 3}), json!({"name": "new", "weight": 1}));
        let route = json!({"spec": {"to": old, "alternateBackends": [new]}});
        assert_eq!(services(&route), "old(75%),new(25%)");
    }
}
