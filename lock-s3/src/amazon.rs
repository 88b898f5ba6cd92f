//! The host names of Amazon's services.
use lock_core::Result;
use lock_net::http::Endpoint;

use crate::error::invalid;

/// A group of regions. The same bucket name refers to a different bucket in each partition.
#[derive(PartialEq, Eq)]
pub(crate) struct Partition {
    region_prefix: &'static str,
    domain: &'static str,
    /// The domain of the endpoints that also have IPv6 addresses. S3 does not use it.
    dual_stack_domain: &'static str,
}

const CHINA: &str = "cn-";
const GOV_CLOUD: &str = "us-gov-";

/// The last partition has all other regions.
const PARTITIONS: [Partition; 8] = [
    Partition { region_prefix: CHINA, domain: "amazonaws.com.cn", dual_stack_domain: "api.amazonwebservices.com.cn" },
    Partition { region_prefix: "eusc-", domain: "amazonaws.eu", dual_stack_domain: "api.amazonwebservices.eu" },
    Partition { region_prefix: "eu-isoe-", domain: "cloud.adc-e.uk", dual_stack_domain: "api.cloud-aws.adc-e.uk" },
    Partition { region_prefix: "us-iso-", domain: "c2s.ic.gov", dual_stack_domain: "api.aws.ic.gov" },
    Partition { region_prefix: "us-isob-", domain: "sc2s.sgov.gov", dual_stack_domain: "api.aws.scloud" },
    Partition { region_prefix: "us-isof-", domain: "csp.hci.ic.gov", dual_stack_domain: "api.aws.hci.ic.gov" },
    Partition { region_prefix: GOV_CLOUD, domain: "amazonaws.com", dual_stack_domain: "api.aws" },
    Partition { region_prefix: "", domain: "amazonaws.com", dual_stack_domain: "api.aws" },
];

impl Partition {
    fn of_region(region: &str) -> &'static Self {
        PARTITIONS.iter().find(|partition| region.starts_with(partition.region_prefix)).expect("the last one matches")
    }

    pub(crate) fn of_host(host: &str) -> &'static Self {
        Self::of_region(region_in(host).unwrap_or_default())
    }
}

/// Selects one of a service's endpoints in a region. They all lead to the same data.
#[derive(Clone, Copy, Default)]
pub(crate) struct Variant {
    pub(crate) fips: bool,
    pub(crate) dual_stack: bool,
}

impl Variant {
    pub(crate) fn s3_endpoint(self, region: &str) -> Result<Endpoint> {
        let partition = Partition::of_region(region);
        if self.fips && partition.region_prefix == CHINA {
            return Err(invalid("S3 has no FIPS endpoint in China; set AWS_USE_FIPS_ENDPOINT=false"));
        }
        let fips = if self.fips { "-fips" } else { "" };
        let dual_stack = if self.dual_stack { ".dualstack" } else { "" };
        format!("https://s3{fips}{dual_stack}.{region}.{}", partition.domain).parse()
    }

    /// Returns the endpoint of a service that issues keys. `service` is the start of its host name, such as
    /// `portal.sso`.
    pub(crate) fn issuer_endpoint(self, service: &str, region: &str) -> Result<Endpoint> {
        let partition = Partition::of_region(region);
        let is_default_fips = partition.region_prefix == GOV_CLOUD && !self.dual_stack;
        let fips = if self.fips && !is_default_fips { "-fips" } else { "" };
        let domain = if self.dual_stack { partition.dual_stack_domain } else { partition.domain };
        format!("https://{service}{fips}.{region}.{domain}").parse()
    }
}

/// Returns the region that a name such as `fips-us-east-1` or `us-east-1-fips` stands for.
pub(crate) fn strip_fips(name: &str) -> Option<&str> {
    name.strip_prefix("fips-").or(name.strip_suffix("-fips")).filter(|region| is_region(region))
}

/// Returns the part of `host` before the domain of a partition, if it is in one.
pub(crate) fn strip_domain(host: &str) -> Option<&str> {
    PARTITIONS.iter().find_map(|partition| host.strip_suffix(partition.domain)?.strip_suffix('.'))
}

/// Returns whether `host` is a public endpoint of S3. Checking the domain is not enough, because other names under
/// `amazonaws.com` lead to the servers of AWS customers.
pub(crate) fn is_s3(host: &str) -> bool {
    let Some(name) = strip_domain(host) else { return false };
    match name.split('.').collect::<Vec<_>>()[..] {
        ["s3"] => true,
        ["s3" | "s3-fips", region] | ["s3" | "s3-fips", "dualstack", region] => is_region(region),
        _ => false,
    }
}

pub(crate) fn region_in(host: &str) -> Option<&str> {
    host.split('.').find(|label| is_region(label))
}

fn is_region(label: &str) -> bool {
    label.contains('-') && label.ends_with(|last: char| last.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_endpoints_of_s3_count_as_amazon() {
        for host in ["s3.amazonaws.com", "s3.cn-north-1.amazonaws.com.cn", "s3-fips.dualstack.us-east-1.amazonaws.com"]
        {
            assert!(is_s3(host), "{host}");
        }
        for host in
            ["s3.elb.amazonaws.com", "s3-1.us-east-1.elb.amazonaws.com", "s3.amazonaws.com.example", "s3.example"]
        {
            assert!(!is_s3(host), "{host}");
        }
    }
}
