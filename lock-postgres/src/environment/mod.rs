//! libpq's `PG*` variables. They can make a connection more secure, but never select a server or supply a password.
mod variables;

use std::env;
use std::path::{Path, PathBuf};

use lock_core::{Error, Finding, ResolvedOptions, Result};
use lock_net::check_tls;
use tokio_postgres::config::ChannelBinding;

use self::variables::{OPT_OUT, Variables, refused};
use crate::PostgresConfig;
use crate::tls::{Security, TlsPolicy};

/// The effect of the variables on one configuration.
pub(crate) struct Environment {
    /// The policy to connect with, or an error if a variable demands what the client cannot do.
    pub(crate) tls: Result<TlsPolicy>,
    /// The variables that have made the policy stricter.
    applied: Vec<&'static str>,
    /// One message for each variable that was not applied although it may demand more security than the policy has. The
    /// message says why the variable was not applied.
    ignored: Vec<&'static str>,
    /// Where libpq would look for a password.
    password_sources: Vec<&'static str>,
}

impl Environment {
    pub(crate) fn of(config: &PostgresConfig) -> Self {
        Self::with(config, &Variables { lookup: &|name| env::var_os(name) })
    }

    fn with(config: &PostgresConfig, variables: &Variables<'_>) -> Self {
        let mut environment = Self {
            tls: Ok(config.tls.clone()),
            applied: Vec::new(),
            ignored: Vec::new(),
            password_sources: variables.password_sources(),
        };
        if config.reads_environment {
            environment.tls = environment.apply(config, variables);
        }
        environment
    }

    /// Returns the configured TLS policy with the variables applied. As in libpq, an option in the URL overrides the
    /// corresponding variable.
    fn apply(&mut self, config: &PostgresConfig, variables: &Variables<'_>) -> Result<TlsPolicy> {
        let mut policy =
            if config.has_tcp() { self.raise_security(&config.tls, variables)? } else { config.tls.clone() };
        if variables.requires_channel_binding()? {
            match policy.channel_binding {
                None => {
                    policy.channel_binding = Some(ChannelBinding::Require);
                    self.applied.push("PGCHANNELBINDING");
                }
                Some(ChannelBinding::Require) => {}
                Some(_) => self.ignored.push("the URL overrides PGCHANNELBINDING"),
            }
        }
        if variables.is_set("PGSERVICE") {
            self.ignored.push("PGSERVICE is set, but service files are not read");
        }
        variables.check_supported(config, &policy)?;
        Ok(policy)
    }

    /// Applies the variables for the TLS mode, and then those for the trusted certificates.
    fn raise_security(&mut self, configured: &TlsPolicy, variables: &Variables<'_>) -> Result<TlsPolicy> {
        let mut security = configured.security();
        let demanded = variables.security()?;
        let demands_more = demanded.value > security;
        if demands_more && configured.has_mode {
            self.ignored.push("the configured TLS mode is weaker than PGSSLMODE or PGREQUIRESSL, and overrides it");
        } else if demands_more {
            security = demanded.value;
            self.applied.push(demanded.source);
        }

        let mut ca = configured.ca().map(PathBuf::from);
        // libpq's default file of root certificates is used only if a variable has set the mode. At this point,
        // `applied` can contain only such a variable.
        let allows_default_file = !self.applied.is_empty();
        if !configured.has_roots
            && let Some(roots) = variables.roots(allows_default_file)
        {
            let is_explicitly_optional = configured.has_mode && security == Security::Optional;
            if roots.value.as_os_str() == "system" && !is_explicitly_optional {
                security = Security::VerifiedName;
                self.applied.push(roots.source);
            } else if uses_root_file(security, &roots.value) {
                security = security.max(Security::VerifiedChain);
                ca = Some(roots.value);
                self.applied.push(roots.source);
            }
        }

        if self.applied.is_empty() {
            return Ok(configured.clone());
        }
        if security == Security::VerifiedChain && ca.is_none() {
            return Err(refused("PGSSLMODE=verify-ca requires PGSSLROOTCERT or sslrootcert="));
        }
        let policy = configured.requiring(security, ca);
        if let Some(tls) = &policy.settings {
            check_tls(tls).map_err(|error| refused(&error.to_string()))?;
        }
        Ok(policy)
    }

    /// Returns the URL options that have the same effect as the variables. Adding them to the `configured` policy gives
    /// the policy in `tls`, even where the variables are not set.
    pub(crate) fn resolved_options(&self, configured: &TlsPolicy) -> ResolvedOptions {
        let mut resolved = ResolvedOptions::default();
        let Ok(policy) = &self.tls else { return resolved };
        let mut set = |name: &'static str, value: &str| resolved.for_lockctl.push((name, value.to_owned()));
        let is_raised = policy.security() > configured.security();
        if is_raised && !configured.has_mode {
            // `require` also covers `VerifiedChain`, because it verifies the chain if there is a file of trusted
            // certificates.
            set("sslmode", if policy.security() == Security::VerifiedName { "verify-full" } else { "require" });
        }
        if !configured.has_roots {
            match policy.ca() {
                Some(file) => set("sslrootcert", &file.to_string_lossy()),
                None if is_raised && policy.security() == Security::VerifiedName => set("sslrootcert", "system"),
                None => {}
            }
        }
        if policy.channel_binding != configured.channel_binding {
            set("channel_binding", "require");
        }
        resolved
    }

    /// Adds a hint to a failure to connect, which names the variables that may have caused it.
    pub(crate) fn explain(&self, error: Error) -> Error {
        let message = error.to_string();
        let is_about_password = message.contains("password") || message.contains("SASL");
        let hint = if is_about_password && !self.password_sources.is_empty() {
            let sources = self.password_sources.join(" or ");
            format!("this client does not read {sources}: put the password into the URL, or set password_file=")
        } else if !is_about_password && !self.applied.is_empty() {
            format!("the environment sets {}; {OPT_OUT}", self.applied.join(" and "))
        } else {
            return error;
        };
        error.with_rejection_hint(Some(&hint))
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        if !self.applied.is_empty() {
            findings.push(Finding::good("environment", format!("connections follow {}", self.applied.join(" and "))));
        }
        let consequence = "lock connections can be less secure than those of other PostgreSQL clients";
        let remedy = format!("put the intended TLS options into the URL; {OPT_OUT}");
        for reason in &self.ignored {
            findings.push(Finding::warning("environment", *reason, consequence, &remedy));
        }
        findings
    }
}

/// Whether libpq would verify the server's certificate chain against `file`.
fn uses_root_file(security: Security, file: &Path) -> bool {
    match security {
        Security::Optional => false,
        Security::Encrypted => file.exists(),
        Security::VerifiedChain | Security::VerifiedName => true,
    }
}

#[cfg(test)]
#[cfg(any(feature = "tls-aws-lc-rs", feature = "tls-ring"))]
mod tests {
    use std::fs;

    use lock_core::ErrorKind;

    use super::*;

    fn config(options: &str) -> PostgresConfig {
        PostgresConfig::from_url(&format!("postgres://db/shop?{options}").parse().unwrap()).unwrap()
    }

    fn environment(options: &str, variables: &str) -> Environment {
        let config = config(options);
        let lookup = |wanted: &str| {
            let mut assignments = variables.split(' ').filter_map(|assignment| assignment.split_once('='));
            let (_, value) = assignments.find(|(name, _)| *name == wanted)?;
            Some(value.into())
        };
        Environment::with(&config, &Variables { lookup: &lookup })
    }

    /// See <https://github.com/brianc/node-postgres/issues/3355>.
    #[test]
    fn with_tls_overrides_the_url_and_the_variables() {
        let lookup = |name: &str| match name {
            "PGSSLMODE" => Some("require".into()),
            "PGSSLROOTCERT" => Some("/other".into()),
            _ => None,
        };
        for options in ["sslmode=require", "sslmode=verify-ca&sslrootcert=/old", "sslmode=disable"] {
            for ca in [Some("/own"), None] {
                let tls = match ca {
                    Some(file) => lock_core::Tls::new().with_ca(file),
                    None => lock_core::Tls::new(),
                };
                let config = config(options).with_tls(tls);
                let policy = Environment::with(&config, &Variables { lookup: &lookup }).tls.unwrap();
                let found = policy.ca().and_then(Path::to_str);
                assert_eq!((policy.security(), found), (Security::VerifiedName, ca), "{options}");
            }
        }
    }

    #[test]
    fn variables_raise_the_security_unless_the_url_decides() {
        use Security::{Encrypted, Optional, VerifiedChain, VerifiedName};
        for (options, variables, security, ca, warnings) in [
            ("", "PGSSLMODE= PGHOST=other", Optional, None, 0),
            ("", "PGSSLMODE=disable PGSSLROOTCERT=/ PGSSLCRL=/crl", Optional, None, 0),
            ("", "PGSSLMODE=require PGSSLROOTCERT=/missing", Encrypted, None, 0),
            ("", "PGREQUIRESSL=1", Encrypted, None, 0),
            ("", "PGSSLMODE=require PGSSLROOTCERT=/", VerifiedChain, Some("/"), 0),
            ("", "PGSSLMODE=verify-ca PGSSLROOTCERT=/ca", VerifiedChain, Some("/ca"), 0),
            ("", "PGSSLMODE=verify-full", VerifiedName, None, 0),
            ("", "PGSSLROOTCERT=system", VerifiedName, None, 0),
            ("sslrootcert=/own", "PGSSLMODE=verify-full PGSSLROOTCERT=/ca", VerifiedName, Some("/own"), 0),
            ("sslmode=verify-full", "PGSSLMODE=require PGSSLROOTCERT=/ca", VerifiedName, Some("/ca"), 0),
            ("sslrootcert=system", "PGSSLROOTCERT=/ca", VerifiedName, None, 0),
            ("tls_verify=false", "PGSSLROOTCERT=/", Encrypted, None, 0),
            ("sslmode=require", "PGSSLMODE=verify-full", Encrypted, None, 1),
            (
                "sslmode=disable&channel_binding=disable",
                "PGSSLMODE=require PGCHANNELBINDING=require",
                Optional,
                None,
                2,
            ),
            ("", "PGSERVICE=shop", Optional, None, 1),
            ("pg_env=false", "PGSSLMODE=verify-full PGREQUIREAUTH=gss PGSERVICE=shop", Optional, None, 0),
            ("host=/run", "PGSSLMODE=verify-ca PGGSSENCMODE=require", Optional, None, 0),
        ] {
            let Environment { tls, ignored, .. } = environment(options, variables);
            let policy = tls.unwrap();
            let found = policy.ca().and_then(Path::to_str);
            assert_eq!((policy.security(), found, ignored.len()), (security, ca, warnings), "{options} {variables}");
        }
        let policy = environment("sslcert=/c&sslkey=/k", "PGCHANNELBINDING=require PGSSLMODE=verify-full").tls.unwrap();
        assert!(
            policy.channel_binding == Some(ChannelBinding::Require) && policy.settings.unwrap().identity().is_some()
        );
    }

    #[test]
    fn the_resolved_options_give_the_same_policy_without_the_variables() {
        let summary = |policy: TlsPolicy| (policy.security(), policy.channel_binding, policy.ca().map(PathBuf::from));
        let modes = ["sslmode=disable", "sslmode=require", "sslmode=verify-full", "ssl=true", "tls_verify=false"];
        for options in modes.into_iter().chain(["port=1", "sslrootcert=/own", "ca=/own", "tls_server_name=db"]) {
            for variables in [
                "",
                "PGSSLMODE=require PGCHANNELBINDING=require",
                "PGSSLMODE=require PGSSLROOTCERT=/",
                "PGSSLMODE=verify-ca PGSSLROOTCERT=/ca",
                "PGSSLMODE=verify-full",
                "PGSSLMODE=verify-full PGSSLROOTCERT=/ca",
                "PGSSLROOTCERT=system",
            ] {
                let outer = environment(options, variables);
                let mut nested = options.to_owned();
                for (name, value) in outer.resolved_options(&config(options).tls).for_lockctl {
                    nested += &format!("&{name}={value}");
                }
                let inner = environment(&nested, "");
                assert_eq!(summary(inner.tls.unwrap()), summary(outer.tls.unwrap()), "{nested} {variables}");
            }
        }
    }

    #[test]
    fn an_unsupported_demand_is_refused() {
        for (options, variable) in [
            ("", "PGSSLMODE=s3cret"),
            ("", "PGSSLMODE=verify-ca"),
            ("", "PGCHANNELBINDING=required"),
            ("", "PGREQUIREAUTH=scram-sha-256"),
            ("", "PGGSSENCMODE=require"),
            ("", "PGSSLCERTMODE=require"),
            ("", "PGSSLMINPROTOCOLVERSION=TLSv1.3"),
            ("sslmode=verify-full", "PGSSLCRL=/crl"),
            ("sslmode=verify-full", "PGSSLCRLDIR=/crl"),
            ("host=/run", "PGREQUIREPEER=postgres"),
        ] {
            let error = environment(options, variable).tls.unwrap_err().to_string();
            let name = variable.split('=').next().unwrap();
            assert!(error.contains(name) && error.contains("pg_env=false") && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn the_default_files_of_libpq_are_noticed() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().join(".postgresql/root.crt");
        fs::create_dir(root.parent().unwrap()).unwrap();
        fs::write(&root, "").unwrap();
        fs::write(home.path().join(".pgpass"), "").unwrap();
        let environment = environment("", &format!("HOME={} PGSSLMODE=require", home.path().display()));
        let error = environment.explain(Error::new(ErrorKind::Denied, "the server requires a password"));
        assert!(error.to_string().contains("does not read ~/.pgpass"), "{error}");
        let policy = environment.tls.unwrap();
        assert_eq!((policy.security(), policy.settings.unwrap().ca()), (Security::VerifiedChain, Some(&*root)));
    }
}
