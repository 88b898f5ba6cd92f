//! The server and the region of a bucket.
use lock_core::Result;
use lock_net::http::Endpoint;

use crate::amazon::{self, Partition, Variant};
use crate::config::{S3Config, is_label};
use crate::environment::parse_url;
use crate::error::invalid;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) server: Endpoint,
    pub(crate) region: String,
    /// Whether the name of the region has selected the FIPS endpoints.
    pub(crate) is_fips_region: bool,
}

impl Location {
    /// If `server` is `None`, the location is this `variant` of Amazon S3 in `region`. As in the AWS CLI, `region`
    /// may be `aws-global`, or have `fips` before or after it.
    pub(crate) fn new(server: Option<Endpoint>, region: Option<&str>, variant: Variant) -> Result<Self> {
        let name = region.filter(|name| *name != "aws-global").unwrap_or("us-east-1");
        let region = amazon::strip_fips(name).unwrap_or(name);
        let is_fips_region = region != name;
        if !is_label(region) {
            return Err(invalid("invalid region or AWS_REGION: expected a name such as eu-west-1"));
        }
        let server = match server {
            Some(server) => server,
            None => Variant { fips: variant.fips || is_fips_region, ..variant }.s3_endpoint(region)?,
        };
        Ok(Self { server, region: region.to_owned(), is_fips_region })
    }

    pub(crate) fn is_in_aws(&self) -> bool {
        amazon::strip_domain(&self.server.address.host).is_some()
    }

    /// Returns whether the server is Amazon S3 itself.
    pub(crate) fn is_amazon(&self) -> bool {
        amazon::is_s3(&self.server.address.host)
    }

    /// Returns whether a bucket name refers to the same bucket at both locations.
    pub(crate) fn has_same_buckets(&self, other: &Self) -> bool {
        if self.is_amazon() && other.is_amazon() {
            return Partition::of_host(&self.server.address.host) == Partition::of_host(&other.server.address.host);
        }
        self.server.address == other.server.address && self.server.path == other.server.path
    }

    /// Returns the location of the same buckets in another region. The host changes only for Amazon S3, since the
    /// regional hosts of other servers are unknown.
    ///
    /// Returns `None` if `region` is invalid, changes nothing, or has different buckets.
    pub(crate) fn in_region(&self, region: &str) -> Option<Self> {
        if !is_label(region) {
            return None;
        }
        let mut moved = Self { region: region.to_owned(), ..self.clone() };
        if self.is_amazon() {
            let host = &self.server.address.host;
            let regional = match amazon::region_in(host) {
                Some(label) => host.replacen(label, region, 1),
                None => format!("s3.{region}.amazonaws.com"),
            };
            moved.server = self.server.to_string().replacen(host, &regional, 1).parse().ok()?;
        }
        if moved == *self || !moved.has_same_buckets(self) {
            return None;
        }
        Some(moved)
    }

    /// Returns the URL to which a key is appended.
    pub(crate) fn bucket(&self, config: &S3Config) -> Result<Endpoint> {
        // The bucket's name can be part of the host name only if it is a single DNS label, since a wildcard certificate
        // covers only one label.
        let fits_host = config.bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        let supports_host_style = self.is_in_aws() && fits_host;
        let uses_path_style = config.path_style.unwrap_or(!supports_host_style);
        let url = if uses_path_style {
            format!("{}/{}", self.server, config.bucket)
        } else {
            self.server.to_string().replacen("//", &format!("//{}.", config.bucket), 1)
        };
        parse_url(&url, "the endpoint")?.as_str().parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_region_never_means_other_buckets() {
        for (host, region, expected) in [
            ("s3.amazonaws.com", "us-west-2", Some("s3.us-west-2.amazonaws.com")),
            (
                "s3-fips.dualstack.us-east-1.amazonaws.com",
                "us-west-2",
                Some("s3-fips.dualstack.us-west-2.amazonaws.com"),
            ),
            ("s3.us-east-1.example", "us-west-2", Some("s3.us-east-1.example")),
            ("s3.us-west-2.amazonaws.com", "us-east-1", Some("s3.us-east-1.amazonaws.com")),
            ("s3.us-east-1.amazonaws.com", "us-east-1", None),
            ("s3.us-east-1.amazonaws.com", "us-gov-west-1", None),
            ("s3.us-east-1.amazonaws.com", "elb", None),
            ("s3.us-east-1.amazonaws.com", "a.example/", None),
        ] {
            let location =
                Location::new(Some(format!("https://{host}").parse().unwrap()), None, Variant::default()).unwrap();
            assert_eq!(location.in_region(region).map(|it| it.server.address.host).as_deref(), expected, "{region}");
        }
    }
}
