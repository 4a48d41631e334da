//! Peer URLs, parsed and printed as etcd does.
//!
//! A member's id is a hash of the text of its URLs, so the text must be exactly what etcd prints:
//! the output of Go's net/url after parsing. This module follows the rules of Go 1.26 and those
//! that etcd adds: the scheme is http, https, unix or unixs, and with http and https the URL is
//! `host:port` without a path.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use super::{
    HostPort,
    escape::{self, Part},
};

/// A peer URL. Compared and sorted by its text, as etcd does.
#[derive(Clone, Debug)]
pub struct PeerUrl {
    text: String,
    scheme: String,
    host: Vec<u8>,
    path: Vec<u8>,
}

/// etcd refuses this URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}: {url:?}")]
pub struct UrlError {
    /// The URL as given, without surrounding white space.
    pub url: String,
    /// Why it is refused.
    pub reason: UrlReason,
}

/// Explains why etcd refuses a URL, in etcd's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlReason {
    /// The URL contains a byte below 0x20, or 0x7f.
    #[error("invalid control character in URL")]
    ControlCharacter,
    /// There is nothing before the first colon.
    #[error("missing protocol scheme")]
    MissingScheme,
    /// The URL is `host:port`, without a scheme in front.
    #[error(
        "first path segment in URL cannot contain colon (begin the URL with http:// or https://)"
    )]
    ColonInFirstSegment,
    /// The scheme is missing, or is not one that etcd supports.
    #[error("URL scheme must be http, https, unix, or unixs")]
    Scheme,
    /// An http or https URL has no port.
    #[error("URL address does not have the form \"host:port\"")]
    HostPort,
    /// An http or https URL has a path, even if it is only `/`.
    #[error("URL must not contain a path")]
    Path,
    /// A `%` is not followed by two hex digits, or escapes a character that a host cannot contain.
    #[error("invalid URL escape {0:?}")]
    Escape(String),
    /// The host contains an invalid character.
    #[error("invalid character {0:?} in host name")]
    HostCharacter(char),
    /// The host is followed by something other than a colon and digits.
    #[error("invalid port {0:?} after host")]
    Port(String),
    /// Square brackets are in the wrong place, or enclose something that is not an IPv6 address.
    #[error("invalid IP-literal")]
    IpLiteral,
    /// An opening square bracket has no closing one.
    #[error("missing ']' in host")]
    Bracket,
    /// The user name or password contains an invalid character.
    #[error("invalid userinfo")]
    Userinfo,
}

impl PeerUrl {
    /// Parses a URL.
    ///
    /// # Errors
    /// If etcd 3.7 refuses it.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let text = text.trim();
        parse(text).map_err(|reason| UrlError { url: text.to_owned(), reason })
    }

    /// Parses a comma-separated list, such as the value of `--initial-advertise-peer-urls`, and
    /// sorts it.
    ///
    /// # Errors
    /// If etcd refuses one of the URLs. It also refuses an empty item.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, UrlError> {
        let mut urls = text.split(',').map(Self::parse).collect::<Result<Vec<_>, _>>()?;
        urls.sort();
        Ok(urls)
    }

    /// Returns the URL as etcd prints, stores and hashes it.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the parts that etcd 3.7 compares to decide whether two URLs have the same address,
    /// apart from DNS lookups: scheme, host with any IP address in canonical form, and path. User,
    /// query, and the rest of a `unix:` URL without slashes are ignored; 3.6 compares these too.
    pub(crate) fn address(&self) -> (&str, Vec<u8>, &[u8]) {
        let is_tcp = self.scheme.starts_with("http");
        let host = canonical_ip(&self.host, is_tcp).map(String::into_bytes);
        (&self.scheme, host.unwrap_or_else(|| self.host.clone()), &self.path)
    }

    /// Returns the scheme, the host without brackets, and the port. Returns `None` for a Unix
    /// socket, or if the port is not a number.
    pub(crate) fn tcp_address(&self) -> Option<(&str, &str, u16)> {
        let host =
            std::str::from_utf8(&self.host).ok().filter(|_| self.scheme.starts_with("http"))?;
        let address = HostPort::split_strictly(host)?;
        Some((&self.scheme, address.bare_host(), address.port_number()?))
    }
}

impl PartialEq for PeerUrl {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for PeerUrl {}

impl PartialOrd for PeerUrl {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for PeerUrl {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.text.cmp(&other.text)
    }
}

impl fmt::Display for PeerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Parses `text` as Go's `url.Parse` does, rebuilds it as `URL.String` prints it, and then applies
/// etcd's rules for the scheme, host and path.
fn parse(text: &str) -> Result<PeerUrl, UrlReason> {
    let (url, fragment) = text.split_once('#').unwrap_or((text, ""));
    if url.bytes().any(|byte| byte < 0x20 || byte == 0x7f) {
        return Err(UrlReason::ControlCharacter);
    }
    let Some((scheme, rest)) = split_scheme(url)? else {
        let before_query = url.split('?').next().unwrap_or_default();
        let segment = before_query.split('/').next().unwrap_or_default();
        // A bare `host:port` is the usual mistake; report it as Go does.
        let is_host_port = segment.contains(':');
        return Err(if is_host_port { UrlReason::ColonInFirstSegment } else { UrlReason::Scheme });
    };
    let scheme = scheme.to_ascii_lowercase();
    let (rest, query) = match rest.split_once('?') {
        Some((rest, query)) => (rest, Some(query)),
        None => (rest, None),
    };

    let mut printed = format!("{scheme}:");
    let mut host = Vec::new();
    let mut path = "";
    if !rest.starts_with('/') {
        // Without a slash, everything up to the query is kept as it is, and the URL has no host.
        printed.push_str(rest);
    } else if let Some(authority) = rest.strip_prefix("//") {
        let (authority, after_authority) =
            authority.split_at(authority.find('/').unwrap_or(authority.len()));
        path = after_authority;
        let user;
        (user, host) = split_authority(authority)?;
        if user.is_some() || !host.is_empty() || !path.is_empty() {
            printed.push_str("//");
        }
        if let Some(user) = user {
            printed.push_str(&user);
            printed.push('@');
        }
        printed.push_str(&escape::escape(&host, Part::Host));
    } else {
        path = rest;
    }
    let decoded_path = escape::unescape(path, Part::Path)?;
    printed.push_str(&escape::reprint(path, Part::Path)?);
    if let Some(query) = query {
        printed.push('?');
        printed.push_str(query);
    }
    if !fragment.is_empty() {
        printed.push('#');
        printed.push_str(&escape::reprint(fragment, Part::Fragment)?);
    }

    match scheme.as_str() {
        "http" | "https" if HostPort::split_strictly(&String::from_utf8_lossy(&host)).is_none() => {
            Err(UrlReason::HostPort)
        }
        "http" | "https" if !path.is_empty() => Err(UrlReason::Path),
        "http" | "https" | "unix" | "unixs" => {
            Ok(PeerUrl { text: printed, scheme, host, path: decoded_path })
        }
        _ => Err(UrlReason::Scheme),
    }
}

/// Splits a URL at the first colon, if the text before it can be a scheme.
fn split_scheme(url: &str) -> Result<Option<(&str, &str)>, UrlReason> {
    let end = url.find(|c: char| !(c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.')));
    match end.map(|end| url.split_at(end)) {
        Some(("", rest)) if rest.starts_with(':') => Err(UrlReason::MissingScheme),
        Some((scheme, rest)) if scheme.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            Ok(rest.strip_prefix(':').map(|rest| (scheme, rest)))
        }
        _ => Ok(None),
    }
}

/// Splits `user:password@host:port`. Returns the userinfo as Go prints it, and the decoded host
/// with its port.
fn split_authority(authority: &str) -> Result<(Option<String>, Vec<u8>), UrlReason> {
    let Some((user, host)) = authority.rsplit_once('@') else {
        return Ok((None, decode_host(authority)?));
    };
    let host = decode_host(host)?;
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-._:~!$&'()*+,;=%@".contains(c);
    if !user.chars().all(allowed) {
        return Err(UrlReason::Userinfo);
    }
    let print = |part| Ok(escape::escape(&escape::unescape(part, Part::User)?, Part::User));
    let printed = match user.split_once(':') {
        Some((name, password)) => format!("{}:{}", print(name)?, print(password)?),
        None => print(user)?,
    };
    Ok((Some(printed), host))
}

/// Validates `host`, which may have a port and may be an IPv6 literal in brackets, and decodes its
/// escapes.
fn decode_host(host: &str) -> Result<Vec<u8>, UrlReason> {
    match host.rfind('[') {
        Some(0) => {}
        Some(_) => return Err(UrlReason::IpLiteral),
        None => {
            // If there are several colons, Go takes the first one for http and the last one
            // otherwise; etcd refuses the http URL in any case.
            if let Some(colon) = host.rfind(':') {
                check_port(&host[colon..])?;
            }
            return escape::unescape(host, Part::Host);
        }
    }

    let (address, port) = host.rsplit_once(']').ok_or(UrlReason::Bracket)?;
    check_port(port)?;
    let address = address.trim_prefix('[');
    // "%25" starts the zone of a link-local address, for which other rules apply.
    let (address, zone) = address.split_at(address.find("%25").unwrap_or(address.len()));
    let mut literal = escape::unescape(address, Part::Host)?;
    literal.extend(escape::unescape(zone, Part::Zone)?);
    if !is_ipv6(&literal) {
        return Err(UrlReason::IpLiteral);
    }
    Ok([b"[", literal.as_slice(), b"]", port.as_bytes()].concat())
}

/// Checks that `colon_port` is empty, or a colon followed by nothing but digits.
fn check_port(colon_port: &str) -> Result<(), UrlReason> {
    let digits = colon_port.strip_prefix(':').or(colon_port.is_empty().then_some(""));
    match digits {
        Some(digits) if digits.bytes().all(|byte| byte.is_ascii_digit()) => Ok(()),
        _ => Err(UrlReason::Port(colon_port.to_owned())),
    }
}

/// Whether this is an IPv6 address, with or without `%zone`.
fn is_ipv6(literal: &[u8]) -> bool {
    let mut parts = literal.splitn(2, |&byte| byte == b'%');
    let address = parts.next().and_then(|address| std::str::from_utf8(address).ok());
    address.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
        && parts.next().is_none_or(|zone| !zone.is_empty())
}

/// Returns `[address]:port` with the IP address in canonical form, or `None` if the host is a name.
/// Leading zeros of a TCP port are removed.
fn canonical_ip(host: &[u8], is_tcp: bool) -> Option<String> {
    let host = std::str::from_utf8(host).ok()?;
    let parts = HostPort::split_strictly(host).unwrap_or(HostPort { host, port: "" });
    let address = parts.bare_host().parse::<IpAddr>().ok()?.to_canonical();
    let port = if is_tcp { parts.port.trim_start_matches('0') } else { parts.port };
    Some(format!("[{address}]:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output of etcd 3.7.3, built with Go 1.26, for each of these.
    const PRINTED: [(&str, &str); 24] = [
        ("http://localhost:2380", "http://localhost:2380"),
        (" \u{a0}http://h:1\t", "http://h:1"),
        ("HTTPS://Host.Example:02380", "https://Host.Example:02380"),
        ("http://h:", "http://h:"),
        ("http://:80", "http://:80"),
        ("http://h:1?", "http://h:1?"),
        ("http://h:1?a=b&c??#f<g", "http://h:1?a=b&c??#f%3Cg"),
        ("http://h:1#", "http://h:1"),
        ("http://h:1#a%2fb?c", "http://h:1#a%2fb?c"),
        ("http://u:p%41@h:1", "http://u:pA@h:1"),
        ("http://:@h:1", "http://:@h:1"),
        ("http://Ex\u{e9}:80", "http://Ex%C3%A9:80"),
        ("http://ex%c3%a9:80", "http://ex%C3%A9:80"),
        ("http://[::1]:2380", "http://[::1]:2380"),
        ("https://[fe80::1%25eth%30]:1", "https://[fe80::1%25eth0]:1"),
        ("http://[::ffff:1.2.3.4]:80", "http://[::ffff:1.2.3.4]:80"),
        ("unix://localhost:2222", "unix://localhost:2222"),
        ("unix:///a/b c", "unix:///a/b%20c"),
        ("unix:///a/b%2Fc", "unix:///a/b%2Fc"),
        ("unix:/a", "unix:/a"),
        ("unix:a b", "unix:a b"),
        ("unix://", "unix:"),
        ("unixs://a:b:1/x", "unixs://a:b:1/x"),
        ("unix://a%25b", "unix://a%25b"),
    ];

    #[test]
    fn urls_are_printed_as_etcd_prints_them() {
        for (given, printed) in PRINTED {
            assert_eq!(PeerUrl::parse(given).map(|url| url.to_string()), Ok(printed.to_owned()));
        }
    }

    #[test]
    fn urls_etcd_refuses_are_refused_for_its_reason() {
        use UrlReason as R;
        let cases = [
            ("", R::Scheme),
            ("*", R::Scheme),
            ("tcp://h:1", R::Scheme),
            ("localhost:2380", R::Scheme),
            ("10.0.0.1:2380", R::ColonInFirstSegment),
            ("//h:1", R::Scheme),
            (":h", R::MissingScheme),
            ("http:h:1", R::HostPort),
            ("http://h", R::HostPort),
            ("http:///", R::HostPort),
            ("http://[::1]", R::HostPort),
            ("http://a:b:1", R::HostPort),
            ("http://h]:1", R::HostPort),
            ("http://h:1/", R::Path),
            ("http://h:1/a", R::Path),
            ("http://h:x", R::Port(":x".to_owned())),
            ("http://[::1]x", R::Port("x".to_owned())),
            ("http://[::1", R::Bracket),
            ("http://a[::1]:1", R::IpLiteral),
            ("http://[1.2.3.4]:1", R::IpLiteral),
            ("http://[::1%25]:1", R::IpLiteral),
            ("http://a b:1", R::HostCharacter(' ')),
            ("http://a%41:1", R::Escape("%41".to_owned())),
            ("unix:///%z1", R::Escape("%z1".to_owned())),
            ("unix:a#%4", R::Escape("%4".to_owned())),
            ("http://a b@h:1", R::Userinfo),
            ("http://h:1\u{7f}", R::ControlCharacter),
            ("http://h\n:1", R::ControlCharacter),
        ];
        for (url, reason) in cases {
            let error = UrlError { url: url.to_owned(), reason };
            assert_eq!(PeerUrl::parse(url), Err(error), "{url:?}");
        }
    }

    #[test]
    fn a_list_is_sorted_by_text_and_has_no_empty_items() {
        let urls = PeerUrl::parse_list("http://h:2, http://h:10").unwrap();
        assert_eq!(
            urls.iter().map(PeerUrl::as_str).collect::<Vec<_>>(),
            ["http://h:10", "http://h:2"]
        );
        assert!(PeerUrl::parse_list("http://h:2,").is_err());
        assert!(PeerUrl::parse_list("").is_err());
    }
}
