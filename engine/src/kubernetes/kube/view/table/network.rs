//! Rows for services, ingresses and other network resources.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    super::lookup::{Lookup, joined},
    Kind,
    labels::{join_first, labels, or_none, selector},
    name,
};

/// The number of addresses, ports or hosts that a cell lists. Further ones are only counted.
const MAX_LISTED: usize = 3;

pub(super) const KINDS: &[Kind] = &[
    Kind("Service", "Name, Type, Cluster-IP, External-IP, Port(s), Age, +Selector", |o, now| {
        let ip = o.items("spec.clusterIPs").first().and_then(Value::as_str);
        // API servers before 1.20 stored a single address.
        let ip = ip.unwrap_or_else(|| o.text("spec.clusterIP")).to_owned();
        let kind = o.text("spec.type").to_owned();
        let selector = labels(o, "spec.selector");
        vec![name(o), kind, or_none(ip), external_ip(o), service_ports(o), now.age(o), selector]
    }),
    Kind("Endpoints", "Name, Endpoints, Age", |o, now| vec![name(o), endpoints(o), now.age(o)]),
    Kind("EndpointSlice", "Name, AddressType, Ports, Endpoints, Age", |o, now| {
        let ports: Vec<String> = o.items("ports").iter().map(slice_port).collect();
        let addresses: Vec<String> = o
            .items("endpoints")
            .iter()
            .flat_map(|endpoint| endpoint.items("addresses"))
            .map(|address| address.as_str().unwrap_or_default().to_owned())
            .collect();
        let kind = o.text("addressType").to_owned();
        vec![name(o), kind, or_unset(&ports), or_unset(&addresses), now.age(o)]
    }),
    Kind("Ingress", "Name, Class, Hosts, Address, Ports, Age", |o, now| {
        let ports = if o.items("spec.tls").is_empty() { "80" } else { "80, 443" };
        let class = o.display_or("spec.ingressClassName", "<none>");
        vec![
            name(o),
            class,
            ingress_hosts(o),
            load_balancer_addresses(o),
            ports.to_owned(),
            now.age(o),
        ]
    }),
    Kind("IngressClass", "Name, Controller, Parameters, Age", |o, now| {
        let annotations = o.at("metadata.annotations");
        let default = annotations.get("ingressclass.kubernetes.io/is-default-class");
        let marked = if default.is_some_and(|value| value == "true") { " (default)" } else { "" };
        let controller = o.text("spec.controller").to_owned();
        vec![name(o) + marked, controller, class_parameters(o), now.age(o)]
    }),
    Kind("NetworkPolicy", "Name, Pod-Selector, Age", |o, now| {
        vec![name(o), selector(o, "spec.podSelector"), now.age(o)]
    }),
    Kind("ServiceCIDR", "Name, CIDRs, Age", |o, now| {
        vec![name(o), joined(o.items("spec.cidrs")), now.age(o)]
    }),
    Kind("IPAddress", "Name, ParentRef", |o, _| vec![name(o), parent_ref(o)]),
];

/// Formats the external addresses of a Service. Those from its load balancer come before
/// `spec.externalIPs`.
fn external_ip(o: &Value) -> String {
    let external = joined(o.items("spec.externalIPs"));
    match o.text("spec.type") {
        "ClusterIP" | "NodePort" => or_none(external),
        "LoadBalancer" => match (load_balancer_addresses(o), external) {
            (assigned, external) if assigned.is_empty() && external.is_empty() => {
                "<pending>".to_owned()
            }
            (assigned, external) if external.is_empty() => assigned,
            (assigned, external) if assigned.is_empty() => external,
            (assigned, external) => format!("{assigned},{external}"),
        },
        "ExternalName" => o.text("spec.externalName").to_owned(),
        _ => "<unknown>".to_owned(),
    }
}

/// Returns the addresses from the load balancer, sorted and without duplicates.
fn load_balancer_addresses(o: &Value) -> String {
    let ingresses = o.items("status.loadBalancer.ingress").iter();
    let addresses: BTreeSet<&str> = ingresses
        .map(|ingress| {
            if ingress.text("ip").is_empty() {
                ingress.text("hostname")
            } else {
                ingress.text("ip")
            }
        })
        .filter(|address| !address.is_empty())
        .collect::<BTreeSet<_>>();
    addresses.into_iter().collect::<Vec<_>>().join(",")
}

/// Formats the ports of a Service as `PORT[:NODE_PORT]/PROTOCOL`.
fn service_ports(o: &Value) -> String {
    let ports = o.items("spec.ports").iter().map(|port| {
        let (number, protocol) = (port.int("port"), port.text("protocol"));
        match port.int("nodePort") {
            0 => format!("{number}/{protocol}"),
            node => format!("{number}:{node}/{protocol}"),
        }
    });
    or_none(ports.collect::<Vec<_>>().join(","))
}

/// Formats the first combinations of address and port of an Endpoints object. A subset without
/// ports shows only its addresses.
fn endpoints(o: &Value) -> String {
    let subsets = o.items("subsets");
    if subsets.is_empty() {
        return or_none(String::new());
    }
    let mut targets = Vec::new();
    for subset in subsets {
        let addresses = subset.items("addresses").iter().map(|address| address.text("ip"));
        let ports = subset.items("ports");
        if ports.is_empty() {
            targets.extend(addresses.clone().map(str::to_owned));
        }
        for port in ports.iter().map(|port| port.int("port")) {
            targets.extend(addresses.clone().map(|ip| match ip.contains(':') {
                true => format!("[{ip}]:{port}"),
                false => format!("{ip}:{port}"),
            }));
        }
    }
    join_first(&targets, MAX_LISTED, ",")
}

/// Formats a port of an EndpointSlice: its number, or else its name, or else `*`.
fn slice_port(port: &Value) -> String {
    port.display_or("port", port.at("name").as_str().unwrap_or("*"))
}

fn or_unset(texts: &[String]) -> String {
    match join_first(texts, MAX_LISTED, ",") {
        text if text.is_empty() => "<unset>".to_owned(),
        text => text,
    }
}

/// Formats the first hosts of an Ingress, or `*` if no rule has a host.
fn ingress_hosts(o: &Value) -> String {
    let rules = o.items("spec.rules");
    let mut hosts = Vec::new();
    for rule in rules {
        if hosts.len() == MAX_LISTED {
            // Rules without a host are counted too.
            return format!(
                "{} + {} more...",
                hosts.join(","),
                rules.len().saturating_sub(MAX_LISTED)
            );
        }
        hosts.extend(Some(rule.text("host")).filter(|host| !host.is_empty()));
    }
    if hosts.is_empty() { "*".to_owned() } else { hosts.join(",") }
}

/// Formats the reference to the parameters of an IngressClass as `KIND[.GROUP]/NAME`.
fn class_parameters(o: &Value) -> String {
    let parameters = o.at("spec.parameters");
    let (kind, name) = (parameters.text("kind"), parameters.text("name"));
    match parameters.at("apiGroup").as_str() {
        _ if parameters.is_null() => or_none(String::new()),
        Some(group) => format!("{kind}.{group}/{name}"),
        None => format!("{kind}/{name}"),
    }
}

/// Returns the object to which an IP address belongs.
fn parent_ref(o: &Value) -> String {
    let parent = o.at("spec.parentRef");
    if parent.is_null() {
        return or_none(String::new());
    }
    let mut text = parent.text("resource").to_lowercase();
    for (separator, field) in [('.', "group"), ('/', "namespace")] {
        if !parent.text(field).is_empty() {
            text.push(separator);
            text.push_str(parent.text(field));
        }
    }
    format!("{text}/{}", parent.text("name"))
}
