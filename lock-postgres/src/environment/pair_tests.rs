//! Adding an option, a variable, a file or a setter lowers no guarantee other than those that it names.
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use lock_core::{Result, Tls};
use tempfile::TempDir;
use tokio_postgres::config::ChannelBinding;

use self::Guarantee::{Authority, Binding, Chain, Encryption, Name};
use self::Spelling::{DefaultFile, Setter, Url, Variable};
use super::{Environment, Variables};
use crate::PostgresConfig;
use crate::tls::{Security, TlsPolicy};

/// A value that starts with `~` is a file in the test's home directory.
#[derive(Clone, Copy, Debug)]
enum Spelling {
    Url(&'static str),
    Variable(&'static str),
    DefaultFile,
    Setter(&'static str, fn(PostgresConfig) -> PostgresConfig),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Guarantee {
    Encryption,
    Chain,
    /// Only the authorities of one file are trusted.
    Authority,
    /// The certificate belongs to one name.
    Name,
    Binding,
}

const ASKS: &[Guarantee] = &[];
const UNVERIFIED: &[Guarantee] = &[Chain, Authority, Name];
const OPTIONAL: &[Guarantee] = &[Encryption, Chain, Authority, Name];
const EVERYTHING: &[Guarantee] = &[Encryption, Chain, Authority, Name, Binding];

/// Each spelling, with what it may lower or replace because it names a weaker level or another value.
const SPELLINGS: &[(Spelling, &[Guarantee])] = &[
    (Url("sslmode=disable"), OPTIONAL),
    (Url("sslmode=allow"), OPTIONAL),
    (Url("sslmode=prefer"), OPTIONAL),
    (Url("sslmode=no-verify"), UNVERIFIED),
    // This still verifies the chain against a file, but not against the system's authorities.
    (Url("sslmode=require"), &[Chain, Name]),
    (Url("sslmode=verify-ca"), &[Name]),
    (Url("sslmode=verify-full"), ASKS),
    (Url("ssl=true"), ASKS),
    (Url("ssl=1"), ASKS),
    (Url("ssl=require"), ASKS),
    (Url("ssl=false"), OPTIONAL),
    (Url("ssl=0"), OPTIONAL),
    (Url("tls_verify=true"), ASKS),
    (Url("tls_verify=false"), UNVERIFIED),
    (Url("tls_server_name=other"), &[Name]),
    (Url("sslrootcert=/url.crt"), &[Authority]),
    (Url("sslrootcert=system"), &[Authority]),
    (Url("sslrootcert="), ASKS),
    (Url("ca=/url.crt"), &[Authority]),
    (Url("ca=system"), &[Authority]),
    (Url("sslcert=/cert&sslkey=/key"), ASKS),
    (Url("cert=/cert&key=/key"), ASKS),
    (Url("channel_binding=disable"), &[Binding]),
    (Url("channel_binding=prefer"), &[Binding]),
    (Url("channel_binding=require"), ASKS),
    (Url("sslnegotiation=postgres"), ASKS),
    (Url("sslnegotiation=direct"), ASKS),
    (Url("gssencmode=disable"), ASKS),
    (Url("gssencmode=prefer"), ASKS),
    (Url("sslsni=1&sslcompression=1&uselibpqcompat=true"), ASKS),
    (Url("pg_env=true"), ASKS),
    (Url("pg_env=false"), EVERYTHING),
    // These three override `PGREQUIRESSL`, which can be what makes a file apply.
    (Variable("PGSSLMODE=disable"), &[Encryption, Chain, Authority]),
    (Variable("PGSSLMODE=allow"), &[Encryption, Chain, Authority]),
    (Variable("PGSSLMODE=prefer"), &[Encryption, Chain, Authority]),
    (Variable("PGSSLMODE=no-verify"), ASKS),
    (Variable("PGSSLMODE=require"), ASKS),
    (Variable("PGSSLMODE=verify-ca"), ASKS),
    (Variable("PGSSLMODE=verify-full"), ASKS),
    (Variable("PGREQUIRESSL=1"), ASKS),
    (Variable("PGSSLROOTCERT=~/variable.crt"), &[Authority]),
    (Variable(SYSTEM_ROOTS), &[Authority]),
    // As in libpq, this hides the default file, and `require` then verifies nothing.
    (Variable(MISSING_ROOTS), &[Chain, Authority]),
    (Variable("PGCHANNELBINDING=disable"), ASKS),
    (Variable("PGCHANNELBINDING=prefer"), ASKS),
    (Variable("PGCHANNELBINDING=require"), ASKS),
    (DefaultFile, ASKS),
    (Setter("with_tls", |config| config.with_tls(Tls::new())), ASKS),
    (Setter("with_tls", |config| config.with_tls(Tls::new().with_identity("/cert", "/key"))), ASKS),
    (Setter("with_tls", |config| config.with_tls(Tls::new().with_ca("/setter.crt"))), &[Authority]),
    (Setter("with_tls", |config| config.with_tls(Tls::new().with_server_name("setter"))), &[Name]),
    (Setter("with_tls", |config| config.with_tls(Tls::new().without_verification())), UNVERIFIED),
    (Setter("without_environment", PostgresConfig::without_environment), EVERYTHING),
];

/// As in libpq, a file that overrides this variable also overrides the mode that the variable implies.
const SYSTEM_ROOTS: &str = "PGSSLROOTCERT=system";

const MISSING_ROOTS: &str = "PGSSLROOTCERT=~/missing.crt";

/// The options, variables and setters that never change the policy. Some of the variables make the client refuse.
const UNRELATED: &str = "user dbname host port password password_file lock_schema schema create_schema pgbouncer \
    notify application_name fallback_application_name options connect_timeout target_session_attrs \
    HOME PGPASSWORD PGPASSFILE PGSERVICE PGREQUIREAUTH PGGSSENCMODE PGSSLCERTMODE PGSSLMINPROTOCOLVERSION PGSSLCRL \
    PGSSLCRLDIR with_login with_user with_password with_schema without_schema_creation without_notifications";

/// Many spellings have no effect alone, so each pair is also tried in these setups.
const CONTEXTS: [&[Spelling]; 4] =
    [&[], &[DefaultFile], &[Variable("PGSSLMODE=require")], &[Variable("PGSSLMODE=verify-full")]];

fn spellings() -> impl Iterator<Item = Spelling> {
    SPELLINGS.iter().map(|(spelling, _)| *spelling)
}

fn parse(options: &str) -> Result<PostgresConfig> {
    PostgresConfig::from_url(&format!("postgres://db/shop?{options}").parse()?)
}

fn name_of(assignment: &str) -> &str {
    assignment.split('=').next().unwrap()
}

fn has_system_roots(setup: &[Spelling]) -> bool {
    setup.iter().any(|spelling| matches!(spelling, Variable(SYSTEM_ROOTS)))
}

/// Returns the guarantees of `before` that `after` lacks.
fn lowered(before: &TlsPolicy, after: &TlsPolicy) -> Vec<Guarantee> {
    let is_lost = |level| before.security() >= level && after.security() < level;
    let authority =
        |policy: &TlsPolicy| policy.ca().filter(|_| policy.security() >= Security::VerifiedChain).map(PathBuf::from);
    let name = |policy: &TlsPolicy| {
        let tls = policy.settings.as_ref().filter(|_| policy.security() == Security::VerifiedName)?;
        tls.server_name().map(str::to_owned)
    };
    let binds = |policy: &TlsPolicy| policy.channel_binding == Some(ChannelBinding::Require);
    let changes = [
        (Encryption, is_lost(Security::Encrypted)),
        (Chain, is_lost(Security::VerifiedChain)),
        (Authority, authority(before).is_some() && authority(before) != authority(after)),
        (Name, is_lost(Security::VerifiedName) || (name(before).is_some() && name(before) != name(after))),
        (Binding, binds(before) && !binds(after)),
    ];
    changes.into_iter().filter(|(_, is_lowered)| *is_lowered).map(|(guarantee, _)| guarantee).collect()
}

struct Machine {
    home: TempDir,
    variables_read: RefCell<BTreeSet<String>>,
}

impl Machine {
    fn new() -> Self {
        let home = TempDir::new().unwrap();
        fs::create_dir(home.path().join(".postgresql")).unwrap();
        for file in [".postgresql/root.crt", "variable.crt"] {
            fs::write(home.path().join(file), "").unwrap();
        }
        Self { home, variables_read: RefCell::default() }
    }

    /// Returns the policy of a client that has `inherited` options, and the options that it passes to a nested run.
    /// Returns `None` if the setup is refused, cannot load its authorities, or sets a variable twice.
    fn run(&self, setup: &[Spelling], inherited: &[String]) -> Option<(TlsPolicy, Vec<String>)> {
        let mut options = Vec::from_iter(inherited.iter().map(String::as_str));
        let mut variables = Vec::new();
        let mut setters = Vec::new();
        for spelling in setup {
            match *spelling {
                Url(option) if inherited.iter().any(|other| name_of(other) == name_of(option)) => {}
                Url(option) => options.push(option),
                Variable(new) if variables.iter().any(|old: &&str| name_of(old) == name_of(new)) => return None,
                Variable(assignment) => variables.push(assignment),
                DefaultFile => variables.push("HOME=~"),
                Setter(_, setter) => setters.push(setter),
            }
        }
        let config = setters.iter().fold(parse(&options.join("&")).ok()?, |config, setter| setter(config));
        let lookup = |name: &str| {
            self.variables_read.borrow_mut().insert(name.to_owned());
            let value = variables.iter().find_map(|assignment| assignment.strip_prefix(name)?.strip_prefix('='))?;
            Some(value.replace('~', self.home.path().to_str().unwrap()).into())
        };
        let environment = Environment::with(&config, &Variables { lookup: &lookup });
        let resolved = environment.resolved_options(&config.tls).for_lockctl;
        let policy = environment.tls.ok()?;
        if policy.ca().is_some_and(|file| file.ends_with("missing.crt")) {
            return None;
        }
        Some((policy, resolved.iter().map(|(name, value)| format!("{name}={value}")).collect()))
    }
}

#[test]
fn adding_a_spelling_lowers_only_what_it_names() {
    let machine = Machine::new();
    let mut compared = 0;
    for context in CONTEXTS {
        for first in spellings() {
            let setup = [context, &[first]].concat();
            let Some((before, _)) = machine.run(&setup, &[]) else { continue };
            for &(added, named) in SPELLINGS {
                let Some((after, _)) = machine.run(&[&setup[..], &[added]].concat(), &[]) else { continue };
                let mut lost = lowered(&before, &after);
                lost.retain(|guarantee| !named.contains(guarantee));
                if has_system_roots(&setup) && matches!(added, Url("sslrootcert=/url.crt")) {
                    lost.retain(|guarantee| *guarantee != Name);
                }
                assert!(lost.is_empty(), "adding {added:?} to {setup:?} lowers {lost:?}");
                compared += 1;
            }
        }
    }
    assert!(compared > SPELLINGS.len().pow(2), "most pairs were refused");
}

#[test]
fn a_nested_run_has_the_guarantees_of_the_outer_run_and_its_own() {
    let machine = Machine::new();
    let mut environments = vec![vec![], vec![DefaultFile, Variable("PGSSLMODE=verify-ca")]];
    for spelling in spellings().filter(|spelling| matches!(spelling, Variable(_) | DefaultFile)) {
        // A nested run that inherits `verify-full` cannot connect with a missing file.
        if !matches!(spelling, Variable(MISSING_ROOTS)) {
            environments.push(vec![spelling]);
        }
    }
    for mode in ["PGSSLMODE=require", "PGSSLMODE=verify-full"] {
        environments.push(vec![Variable(mode), Variable("PGSSLROOTCERT=~/variable.crt")]);
    }
    for url in spellings().filter(|spelling| matches!(spelling, Url(_))) {
        let setups = Vec::from_iter(environments.iter().map(|environment| [&[url], &environment[..]].concat()));
        let runs = Vec::from_iter(setups.iter().filter_map(|setup| Some((setup, machine.run(setup, &[])?))));
        for (outer_setup, (outer, inherited)) in &runs {
            let (bare, _) = machine.run(&[url], inherited).unwrap();
            assert_eq!((lowered(outer, &bare), lowered(&bare, outer)), (vec![], vec![]), "{outer_setup:?}");

            for (own_setup, (own, _)) in &runs {
                let context = || format!("{own_setup:?} under {outer_setup:?}");
                let (nested, _) = machine.run(own_setup, inherited).unwrap_or_else(|| panic!("{}", context()));
                assert_eq!(lowered(outer, &nested), [], "{}", context());

                let mut lost = lowered(own, &nested);
                // The authorities that the outer run has selected override those of the nested run.
                if inherited.iter().any(|option| name_of(option) == "sslrootcert") {
                    lost.retain(|guarantee| *guarantee != Authority);
                    lost.retain(|guarantee| *guarantee != Name || !has_system_roots(own_setup));
                }
                assert_eq!(lost, [], "{}", context());
            }
        }
    }
}

/// Finds the spellings in the code, so that a new one fails this test until it is in `SPELLINGS` or `UNRELATED`.
#[test]
fn the_table_has_every_spelling() {
    let mut known = BTreeSet::from_iter(UNRELATED.split(' '));
    for spelling in spellings() {
        if let Url(text) | Variable(text) | Setter(text, _) = spelling {
            known.extend(text.split('&').flat_map(|assignment| [assignment, name_of(assignment)]));
        }
    }
    // An error lists the valid options, or the valid values of an option.
    let listed = |options: &str, prefix: &str| {
        let message = parse(options).err().map(|error| error.to_string()).unwrap_or_default();
        let list = message.split_once(prefix).map(|(_, list)| list.replace(" or ", ", "));
        Vec::from_iter(list.iter().flat_map(|list| list.split(", ")).map(str::to_owned))
    };

    let mut found = listed("unknown=1", "expected one of ");
    for option in found.clone() {
        if !UNRELATED.split(' ').any(|name| name == option) {
            found.extend(listed(&format!("{option}=x"), "expected ").iter().map(|value| format!("{option}={value}")));
        }
    }
    let machine = Machine::new();
    for spelling in spellings() {
        machine.run(&[spelling], &[]);
    }
    found.extend(machine.variables_read.take());
    for rest in include_str!("../config.rs").split("pub fn ").filter(|rest| rest.starts_with("with")) {
        found.extend(rest.split('(').next().map(str::to_owned));
    }

    for example in ["sslrootcert", "ssl=1", "tls_verify=false", "PGSSLROOTCERT", "with_tls"] {
        assert!(found.iter().any(|spelling| spelling == example), "the search has missed {example}");
    }
    found.retain(|spelling| !known.contains(spelling.as_str()));
    assert!(found.is_empty(), "{found:?}");
}
