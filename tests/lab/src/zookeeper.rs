use std::fmt::Write;

use crate::{Port, Probe, Program, Setup};

/// The ZooKeeper server's start script.
pub const ZOOKEEPER: Program = Program { name: "/usr/share/zookeeper/bin/zkServer.sh", package: "zookeeper" };

/// Makes the JVM use little memory, start quickly, and log errors to the server's output.
const JVM_OPTIONS: &str =
    "-Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=error";

const CLASS_PATH: &str = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar:\
                          /usr/share/java/netty-codec.jar:/usr/share/java/netty-resolver.jar";

/// An environment variable that can name a directory with the jars of another ZooKeeper version. Those jars then
/// precede the installed ones on the class path.
const JARS_VARIABLE: &str = "LOCK_TEST_ZOOKEEPER_JARS";

/// Returns the setups for a ZooKeeper ensemble, given a client port, a quorum port and an election port for each
/// server.
///
/// ```no_run
/// # use lock_lab::{Server, ServerError, zookeeper};
/// # async fn example() -> Result<(), ServerError> {
/// let [server] = Server::start_together(|[client, peer, election]| zookeeper([client], [peer], [election])).await?;
/// # Ok(())
/// # }
/// ```
///
/// In an ensemble of several servers, the first server becomes leader only after another server has died.
///
/// The tick time is 200 ms, and session timeouts range from 400 ms to 40 s. Lines appended to `zoo.cfg` override the
/// defaults.
///
/// The ensemble runs without fsync, so acknowledged writes survive a killed server but not a machine crash.
pub fn zookeeper<const SERVERS: usize>(
    clients: [Port; SERVERS],
    peers: [Port; SERVERS],
    elections: [Port; SERVERS],
) -> [Setup; SERVERS] {
    let mut ensemble = String::new();
    // A single server runs standalone, without an election.
    if SERVERS > 1 {
        for (index, (peer, election)) in peers.iter().zip(&elections).enumerate() {
            let id = index + 1;
            let _ = writeln!(ensemble, "server.{id}=127.0.0.1:{}:{}", peer.number(), election.number());
        }
    }

    // Debian's zookeeper.jar refers to the installed jute jar. The other version needs its own jute jar, so that one
    // has to come first on the class path.
    let jars = match std::env::var(JARS_VARIABLE) {
        Ok(directory) => format!("{directory}/zookeeper-jute.jar:{directory}/zookeeper.jar:"),
        Err(_) => String::new(),
    };

    let mut ensemble_ports = peers.into_iter().zip(elections).enumerate();
    clients.map(|client| {
        let (index, (peer, election)) = ensemble_ports.next().expect("the arrays have the same length");
        let id = index + 1;
        let configuration = format!(
            "tickTime=200\ninitLimit=100\nsyncLimit=25\nmaxSessionTimeout=40000\ndataDir=data\nforceSync=no\n\
             clientPortAddress=127.0.0.1\nclientPort={}\nmaxClientCnxns=0\nadmin.enableServer=false\n\
             4lw.commands.whitelist=*\nextendedTypesEnabled=true\n{ensemble}",
            client.number(),
        );
        Setup::new(ZOOKEEPER, client)
            .with_port(peer)
            .with_port(election)
            .with_args(["start-foreground", "./zoo.cfg"])
            .with_env("JMXDISABLE", "true")
            .with_env("SERVER_JVMFLAGS", format!("{JVM_OPTIONS} -cp {jars}{CLASS_PATH}"))
            .with_file("zoo.cfg", configuration)
            .with_file("data/myid", id.to_string())
            // A server listens before the ensemble has a leader, so an open port does not show that it is ready.
            .with_probe(Probe::new("srvr", "Mode: "))
    })
}
