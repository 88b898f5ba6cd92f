//! libpq's `PG*` variables. They can make a connection more secure, but never select a server or supply a password.
use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

use lock_core::{Error, ErrorKind, Finding, ResolvedOptions, Result};
use lock_net::check_tls;
use tokio_postgres::config::ChannelBinding;

use crate::PostgresConfig;
use crate::config::Endpoint;
use crate::tls::{Security, TlsPolicy};

const OPT_OUT: &str = "if the PG* variables are meant only for other programs, add pg_env=false to the URL";

/// The effect of the variables on one configuration.
pub(crate) struct Environment {
    /// The policy to connect with, or an error if a variable demands what the client cannot do.
    pub(crate) tls: Result<TlsPolicy>,
    /// The variables that have made the policy stricter.
    applied: Vec<&'static str>,
    /// The variables that may demand more than the policy, and why they do not apply.
    ignored: Vec<&'static str>,
    /// Where libpq would look for a password.
    password_sources: Vec<&'static str>,
}

/// Returns the value of a variable.
struct Variables<'a>(&'a dyn Fn(&str) -> Option<OsString>);

impl Variables<'_> {
    fn get(&self, name: &str) -> Option<OsString> {
        self.0(name).filter(|value| !value.is_empty())
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.get(name).is_some_and(|found| found.eq_ignore_ascii_case(value))
    }

    /// Returns one of libpq's default files, if it exists.
    fn file(&self, on_unix: &str, on_windows: &str) -> Option<PathBuf> {
        let (base, name) = if cfg!(windows) { ("APPDATA", on_windows) } else { ("HOME", on_unix) };
        Some(PathBuf::from(self.get(base)?).join(name)).filter(|file| file.exists())
    }

    /// Returns the security that the variables demand, and the one that does.
    fn security(&self) -> Result<(Security, &'static str)> {
        let security = match self.get("PGSSLMODE").as_ref().map(|mode| mode.to_str().unwrap_or_default()) {
            None if self.is("PGREQUIRESSL", "1") => return Ok((Security::Encrypted, "PGREQUIRESSL")),
            None | Some("disable" | "allow" | "prefer") => Security::Optional,
            Some("require" | "no-verify") => Security::Encrypted,
            Some("verify-ca") => Security::VerifiedChain,
            Some("verify-full") => Security::VerifiedName,
            Some(_) => return Err(refused("PGSSLMODE has an invalid value")),
        };
        Ok((security, "PGSSLMODE"))
    }
}

impl Environment {
    pub(crate) fn of(config: &PostgresConfig) -> Self {
        Self::with(config, &Variables(&|name| env::var_os(name)))
    }

    fn with(config: &PostgresConfig, variables: &Variables<'_>) -> Self {
        let has_pgpass = variables.file(".pgpass", "postgresql/pgpass.conf").is_some();
        let password_sources = ["PGPASSWORD", "PGPASSFILE"].into_iter().filter(|name| variables.get(name).is_some());
        let mut environment = Self {
            tls: Ok(config.tls.clone()),
            applied: Vec::new(),
            ignored: Vec::new(),
            password_sources: password_sources.chain(has_pgpass.then_some("~/.pgpass")).collect(),
        };
        if config.reads_environment {
            environment.tls = environment.apply(config, variables);
        }
        environment
    }

    /// As in libpq, an option in the URL overrides its variable.
    fn apply(&mut self, config: &PostgresConfig, variables: &Variables<'_>) -> Result<TlsPolicy> {
        let has_tcp = config.endpoints.iter().any(|endpoint| matches!(endpoint, Endpoint::Tcp(_)));
        let has_socket = config.endpoints.iter().any(|endpoint| matches!(endpoint, Endpoint::Unix(_)));
        let mut policy = if has_tcp { self.raise_security(&config.tls, variables)? } else { config.tls.clone() };
        let is_valid = ["disable", "prefer", "require"].iter().any(|value| variables.is("PGCHANNELBINDING", value));
        if variables.get("PGCHANNELBINDING").is_some() && !is_valid {
            return Err(refused("PGCHANNELBINDING has an invalid value"));
        } else if variables.is("PGCHANNELBINDING", "require") {
            match policy.channel_binding {
                None => self.applied.push("PGCHANNELBINDING"),
                Some(ChannelBinding::Require) => {}
                Some(_) => self.ignored.push("the URL overrides PGCHANNELBINDING"),
            }
            policy.channel_binding.get_or_insert(ChannelBinding::Require);
        }
        if variables.get("PGSERVICE").is_some() {
            self.ignored.push("PGSERVICE is set, but service files are not read");
        }
        let has_tls = has_tcp && policy.settings.is_some();
        let verifies = has_tcp && policy.security() >= Security::VerifiedChain;
        let unsupported = [
            ("PGREQUIREAUTH", None, true),
            ("PGREQUIREPEER", None, has_socket),
            ("PGGSSENCMODE", Some("require"), has_tcp),
            ("PGSSLCERTMODE", Some("require"), has_tls),
            ("PGSSLMINPROTOCOLVERSION", Some("TLSv1.3"), has_tls),
            ("PGSSLCRL", None, verifies),
            ("PGSSLCRLDIR", None, verifies),
        ];
        for (name, value, matters) in unsupported {
            if matters && value.map_or_else(|| variables.get(name).is_some(), |value| variables.is(name, value)) {
                return Err(refused(&format!("{name} demands a check that this client does not support")));
            }
        }
        Ok(policy)
    }

    fn raise_security(&mut self, configured: &TlsPolicy, variables: &Variables<'_>) -> Result<TlsPolicy> {
        let mut security = configured.security();
        let (demanded, variable) = variables.security()?;
        if demanded > security && configured.has_mode {
            self.ignored.push("the configured TLS mode is weaker than PGSSLMODE or PGREQUIRESSL, and overrides it");
        } else if demanded > security {
            security = demanded;
            self.applied.push(variable);
        }
        let mut ca = configured.settings.as_ref().and_then(|tls| tls.ca()).map(PathBuf::from);
        // libpq's default file counts only where the environment has set the mode.
        let default =
            variables.file(".postgresql/root.crt", "postgresql/root.crt").filter(|_| !self.applied.is_empty());
        let root = variables.get("PGSSLROOTCERT").map(|root| (PathBuf::from(root), "PGSSLROOTCERT"));
        match root.or(default.map(|file| (file, "~/.postgresql/root.crt"))).filter(|_| !configured.has_roots) {
            Some((root, source))
                if root.as_os_str() == "system" && (!configured.has_mode || security > Security::Optional) =>
            {
                security = Security::VerifiedName;
                self.applied.push(source);
            }
            // With `require`, libpq verifies the chain if the file exists.
            Some((root, source))
                if security > Security::Encrypted || (security == Security::Encrypted && root.exists()) =>
            {
                security = security.max(Security::VerifiedChain);
                ca = Some(root);
                self.applied.push(source);
            }
            _ => {}
        }
        if self.applied.is_empty() {
            return Ok(configured.clone());
        }
        if security == Security::VerifiedChain && ca.is_none() {
            return Err(refused("PGSSLMODE=verify-ca requires PGSSLROOTCERT or sslrootcert="));
        }
        let policy = configured.requiring(security, ca);
        policy.settings.as_ref().map_or(Ok(()), check_tls).map_err(|error| refused(&error.to_string()))?;
        Ok(policy)
    }

    /// Returns the options that turn the `configured` policy into this one without any variable.
    pub(crate) fn resolved_options(&self, configured: &TlsPolicy) -> ResolvedOptions {
        let mut resolved = ResolvedOptions::default();
        let Ok(policy) = &self.tls else { return resolved };
        let mut set = |name: &'static str, value: &str| resolved.for_lockctl.push((name, value.to_owned()));
        let is_raised = policy.security() > configured.security();
        if is_raised && !configured.has_mode {
            // With a file of certificates, `require` verifies the chain.
            set("sslmode", if policy.security() == Security::VerifiedName { "verify-full" } else { "require" });
        }
        if !configured.has_roots {
            match policy.settings.as_ref().and_then(|tls| tls.ca()) {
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

    /// Adds the variables that may have caused a failure to connect.
    pub(crate) fn explain(&self, error: Error) -> Error {
        let message = error.to_string();
        let is_login = ["password", "SASL"].iter().any(|word| message.contains(word));
        let hint = match (is_login, self.password_sources.join(" or "), self.applied.join(" and ")) {
            (true, sources, _) if !sources.is_empty() => {
                format!("this client does not read {sources}: put the password into the URL, or set password_file=")
            }
            (false, _, applied) if !applied.is_empty() => format!("the environment sets {applied}; {OPT_OUT}"),
            _ => return error,
        };
        error.with_rejection_hint(Some(&hint))
    }

    pub(crate) fn findings(&self) -> impl Iterator<Item = Finding> {
        let consequence = "lock connections can be less secure than those of other PostgreSQL clients";
        let remedy = format!("put the intended TLS options into the URL; {OPT_OUT}");
        let applied = (!self.applied.is_empty()).then(|| format!("connections follow {}", self.applied.join(" and ")));
        let ignored = self.ignored.iter().map(move |it| Finding::warning("environment", *it, consequence, &remedy));
        applied.map(|found| Finding::good("environment", found)).into_iter().chain(ignored)
    }
}

fn refused(reason: &str) -> Error {
    Error::new(ErrorKind::InvalidConfig, format!("{reason}; {OPT_OUT}"))
}

#[cfg(test)]
#[cfg(any(feature = "tls-aws-lc-rs", feature = "tls-ring"))]
mod tests {
    use std::fs;

    use super::*;

    fn config(options: &str) -> PostgresConfig {
        PostgresConfig::from_url(&format!("postgres://db/shop?{options}").parse().unwrap()).unwrap()
    }

    fn environment(options: &str, variables: &str) -> Environment {
        let config = config(options);
        let get =
            |name: &str| variables.split(' ').find_map(|it| Some(it.strip_prefix(name)?.strip_prefix('=')?.into()));
        Environment::with(&config, &Variables(&get))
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
            let found = policy.settings.as_ref().and_then(|tls| tls.ca()?.to_str());
            assert_eq!((policy.security(), found, ignored.len()), (security, ca, warnings), "{options} {variables}");
        }
        let policy = environment("sslcert=/c&sslkey=/k", "PGCHANNELBINDING=require PGSSLMODE=verify-full").tls.unwrap();
        assert!(
            policy.channel_binding == Some(ChannelBinding::Require) && policy.settings.unwrap().identity().is_some()
        );
    }

    #[test]
    fn the_resolved_options_give_the_same_policy_without_the_variables() {
        let summary = |policy: TlsPolicy| {
            (policy.security(), policy.channel_binding, policy.settings.and_then(|tls| tls.ca().map(PathBuf::from)))
        };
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
