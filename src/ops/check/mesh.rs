//! Checks connectivity to the other sidecars, including that each end accepts the other's certificate.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    time::{Duration, SystemTime},
};

use segue_api::{
    cause_code::CauseCode,
    upgrade::{NodeProblem, UpgradeStatus},
};
use segue_base::{
    net,
    tls::{ClientFiles, Keys, TlsError, handshake, names},
};
use segue_config::{Endpoint, Etcd, Mesh, MeshMember};
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
    time::timeout,
};

use super::{Inspection, NO_ACTION, Report};
use crate::client::{self, Sidecar};

const DIAL_TIME_MAX: Duration = Duration::from_secs(3);
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);
/// How long to wait for the peer to reject this node's certificate, which can happen after the TLS handshake appears to have
/// completed.
const REFUSAL_TIME_MAX: Duration = Duration::from_millis(500);

const CERTIFICATE_REMEDY: &str =
    "issue certificates for serverAuth and clientAuth, signed by the CA in ca_file; see docs/mesh.md";

pub async fn certificates(&Inspection { config, .. }: &Inspection<'_>, report: &mut Report) {
    let node = &*config.node.id;
    if let Some(keys) = &config.tls {
        check_validity("[tls]", keys, node, report);
        // The name counts only for servers, which are asked with the others.
        check_own_certificate("[tls]", keys, false, node, report).await;
    }
    if let Some(Mesh { keys: Some(keys), verify_name, .. }) = &config.mesh {
        check_validity("[mesh]", keys, node, report);
        check_own_certificate("[mesh]", keys, *verify_name, node, report).await;
    }
}

pub async fn members(&Inspection { config, .. }: &Inspection<'_>, report: &mut Report) {
    let Some(mesh) = &config.mesh else { return };
    for member in mesh.members.iter().filter(|member| member.id != config.node.id) {
        check_member(mesh, member, report).await;
    }
}

pub async fn etcd(&Inspection { config, .. }: &Inspection<'_>, report: &mut Report) {
    let Some(etcd) = &config.etcd else { return };
    for endpoint in &etcd.endpoints {
        let problem = dial_etcd(etcd, endpoint).await.err();
        let remedy = "start it, or correct etcd and its certificates under [mesh]";
        report.result(&config.node.id, problem, &format!("{endpoint} answers"), remedy);
    }
}

pub async fn sidecar(&Inspection { config, .. }: &Inspection<'_>, report: &mut Report) {
    let admin = Sidecar::of_config(config.admin.clone().into());
    match client::get(&admin, "/livez").await {
        Ok(_) => report.ok(&config.node.id, format_args!("it answers at {admin}")),
        Err(_) => report.note(
            &config.node.id,
            format_args!("it does not answer at {admin}"),
            "start it before the upgrade",
        ),
    }
}

/// Adds the problems that the running sidecar has detected, such as an external process that keeps changing its server's master.
pub async fn problems(&Inspection { config, .. }: &Inspection<'_>, report: &mut Report) {
    let node = &*config.node.id;
    let admin = &Sidecar::of_config(config.admin.clone().into());
    let Ok(answer) = client::get(admin, "/v1/upgrade").await else { return };
    let Ok(status) = serde_json::from_value::<UpgradeStatus>(answer) else { return };
    let own = status.nodes.into_iter().filter(|found| found.id == node);
    let has_own_check =
        |reason: &str| reason == NodeProblem::MISSING_DIAL || reason == CauseCode::RULES_MISSING.label();
    let problems = own.flat_map(|found| found.problems).filter(|problem| !has_own_check(&problem.reason));
    for problem in problems {
        if problem.is_notice() {
            report.note(node, problem.detail, NO_ACTION);
        } else {
            report.failed(node, problem.detail, "see segue upgrade explain");
        }
    }
}

fn check_validity(table: &str, keys: &Keys, node: &str, report: &mut Report) {
    for (key, validity) in keys.validities() {
        let fault = validity.fault(SystemTime::now()).map(|fault| format!("{table} {key}: {fault}"));
        let days = (validity.end_unix_s() - unix_s()) / (24 * 60 * 60);
        let fine = format!("{table} {key} is valid for {days} more days");
        report.result(node, fault, &fine, "renew it, and compare the clocks");
    }
}

fn unix_s() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Tests this node's certificate with a TLS handshake over loopback, using it as both the server and the client certificate.
async fn check_own_certificate(table: &str, keys: &Keys, verify_name: bool, node: &str, report: &mut Report) {
    let (client, server) = match loopback_pair().await {
        Ok(pair) => pair,
        Err(error) => return report.failed(node, error, "free some ports on loopback"),
    };
    let (connected, accepted) = tokio::join!(
        handshake::connect(keys, "localhost", client, HANDSHAKE_TIME_MAX),
        handshake::accept(keys, server, HANDSHAKE_TIME_MAX),
    );
    let certificate = connected.as_ref().ok().and_then(|stream| stream.certificate());
    let is_named = certificate.is_some_and(|certificate| names::is_named(&certificate, node));
    let problem = match (connected, accepted) {
        (Err(error), _) => Some(format!("{table}: others will not accept this node as a server: {error}")),
        (_, Err(error)) => Some(format!("{table}: others will not accept this node as a client: {error}")),
        _ if verify_name && !is_named => {
            Some(format!("{table}: the certificate does not contain the id {node} (verify_name)"))
        }
        _ => None,
    };
    let fine = format!("{table}: it serves as server and as client");
    report.result(node, problem, &fine, CERTIFICATE_REMEDY);
}

async fn loopback_pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await?;
    let (client, server) = tokio::join!(TcpStream::connect(listener.local_addr()?), listener.accept());
    Ok((client?, server?.0))
}

async fn check_member(mesh: &Mesh, member: &MeshMember, report: &mut Report) {
    let id = &*member.id;
    let address = &member.address;
    let tcp = match net::dial(&address.to_string(), DIAL_TIME_MAX).await {
        Ok(tcp) => tcp,
        Err(error) => {
            return report.unreachable((id, "sidecar"), (address, address.port()), &error);
        }
    };
    let Some(keys) = &mesh.keys else {
        return report.ok(id, format_args!("{address} answers"));
    };
    let problem = match handshake::connect(keys, address.host(), tcp, HANDSHAKE_TIME_MAX).await {
        Err(error) => Some(error.to_string()),
        Ok(stream) => {
            let is_named = stream.certificate().is_some_and(|certificate| names::is_named(&certificate, id));
            let (mut stream, _) = stream.into_parts();
            // The other end says nothing unless it refuses the certificate of this one.
            match timeout(REFUSAL_TIME_MAX, stream.read(&mut [0])).await {
                Ok(Err(error)) => Some(TlsError::from(error).to_string()),
                Ok(Ok(_)) => Some("it closes the connection".to_owned()),
                Err(_) if mesh.verify_name && !is_named => {
                    Some(format!("its certificate does not contain the id {id} (verify_name)"))
                }
                Err(_) => None,
            }
        }
    };
    let problem = problem.map(|why| format!("{address} and this node don't accept each other: {why}"));
    let fine = format!("{address} answers, and both certificates are accepted");
    report.result(id, problem, &fine, CERTIFICATE_REMEDY);
}

async fn dial_etcd(etcd: &Etcd, endpoint: &Endpoint) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Display| format!("{endpoint}: {error}");
    let tcp =
        net::dial(&endpoint.address.to_string(), DIAL_TIME_MAX).await.map_err(|error| failed(&error))?;
    let Some(files) = etcd.tls.as_ref().filter(|_| endpoint.tls) else { return Ok(()) };
    let client = ClientFiles::read(files).map_err(|error| failed(&error))?;
    let connected = handshake::connect_as(&client, endpoint.address.host(), tcp, HANDSHAKE_TIME_MAX).await;
    connected.map(drop).map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests {
    use segue_base::tls::{AuthClients, Files, TlsOptions};
    use segue_lab::test_ca::{Certificate, TestCa};

    use super::{
        super::{CheckOutcome, CheckResult, list},
        *,
    };

    fn keys(files: Certificate) -> Keys {
        let Certificate { certificate, key, ca } = files;
        let files = Files { certificate, key, ca };
        Keys::read(TlsOptions { files, auth_clients: AuthClients::Yes, verify_name: false }).unwrap()
    }

    /// Runs the mesh check against a fake sidecar `n2` that uses the keys in `theirs`.
    async fn check_against(own: &Keys, theirs: Keys) -> CheckResult {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(async move {
            let (tcp, _) = listener.accept().await.unwrap();
            let stream = handshake::accept(&theirs, tcp, HANDSHAKE_TIME_MAX).await;
            tokio::time::sleep(REFUSAL_TIME_MAX * 2).await;
            drop(stream);
        });
        let member = MeshMember { id: "n2".into(), address: address.into(), witness: false };
        let mesh = Mesh {
            listen: address,
            keys: Some(own.clone()),
            verify_name: true,
            members: Vec::new(),
            election_timeout: Duration::ZERO,
            propose_timeout: Duration::ZERO,
        };
        let mut report = Report::of(list::MESH);
        check_member(&mesh, &member, &mut report).await;
        serving.abort();
        report.results.remove(0)
    }

    #[tokio::test]
    async fn both_certificates_must_be_accepted() {
        let (ours, others) = (TestCa::new("ours").unwrap(), TestCa::new("others").unwrap());
        let own = keys(ours.issue("n1").unwrap());
        let result = async |theirs| check_against(&own, theirs).await.result;
        assert_eq!(result(keys(ours.issue("n2").unwrap())).await, CheckOutcome::Ok);
        assert_eq!(result(keys(ours.issue("n3").unwrap())).await, CheckOutcome::Failed, "of another node");
        assert_eq!(result(keys(others.issue("n2").unwrap())).await, CheckOutcome::Failed, "of another CA");
        // The server accepts only clients of the other CA, which it tells after the handshake.
        let mixed = Certificate { ca: others.issue("n2").unwrap().ca, ..ours.issue("n2").unwrap() };
        let refused = check_against(&own, keys(mixed)).await;
        assert_eq!(refused.result, CheckOutcome::Failed, "{refused:?}");

        let mut report = Report::of(list::MESH);
        check_own_certificate("[mesh]", &own, true, "n1", &mut report).await;
        check_own_certificate("[mesh]", &keys(ours.issue_expired("n1").unwrap()), true, "n1", &mut report)
            .await;
        check_own_certificate("[mesh]", &own, true, "n9", &mut report).await;
        let results: Vec<_> = report.results.iter().map(|finding| finding.result).collect();
        assert_eq!(results, [CheckOutcome::Ok, CheckOutcome::Failed, CheckOutcome::Failed]);
    }
}
