//! Splits an address into its host and its port.

/// The two parts of `host:port`, as they are written.
#[derive(Clone, Copy, Debug)]
pub struct HostPort<'a> {
    /// The host, with the brackets of an IPv6 address.
    pub host: &'a str,
    /// The port, which need not be a number.
    pub port: &'a str,
}

impl<'a> HostPort<'a> {
    /// Splits `address` at its last colon.
    pub fn split(address: &'a str) -> Option<Self> {
        address.rsplit_once(':').map(|(host, port)| Self { host, port })
    }

    /// Splits the address in `scheme://host:port`.
    pub fn of_url(url: &'a str) -> Option<Self> {
        Self::split(url.split_once("://")?.1)
    }

    /// Like [`Self::split`], but refuses what Go's `net.SplitHostPort` refuses: a misplaced
    /// bracket, and a host with a colon but without brackets.
    pub(super) fn split_strictly(address: &'a str) -> Option<Self> {
        let parts = Self::split(address)?;
        let name = match parts.host.strip_prefix('[') {
            Some(bracketed) => bracketed.strip_suffix(']')?,
            None if parts.host.contains(':') => return None,
            None => parts.host,
        };
        (!name.contains(['[', ']']) && !parts.port.contains(['[', ']'])).then_some(parts)
    }

    /// Returns the host without brackets.
    pub fn bare_host(self) -> &'a str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the port, if it is a number.
    pub fn port_number(self) -> Option<u16> {
        self.port.parse().ok()
    }
}
