//! `segue inject`: prints an admission policy, or adds Segue to Kubernetes manifests.

use std::{
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use clap::{Args, ValueEnum};
use segue_container::inject;
use segue_ops::Error;

use crate::cli::{Failure, print};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue inject --image IMAGE | kubectl apply -f -
  helm template … | segue inject --image IMAGE -

The first form applies to every namespace with the label segue=enabled. The second is for clusters without admission policies.

Annotations of a pod:
  segue/inject: \"false\"     leave the pod alone
  segue/hand-over: \"false\"  don't move the master role; \"true\" does so even
                            under an operator
  segue/mode                intercept or front
  segue/loss                degrade drops content that the release can't hold
  segue/volume-free-after   seconds until a Deployment's previous pod has
                            stopped [default: derived from its strategy]
  segue/container           the server's container [default: the one with a
                            Redis or Valkey image]
  segue/port                [default: 6379 or the first that the container
                            declares, or else its --port]
  segue/cpu, segue/memory   the sidecar's request and limit [default: 10m to
                            250m, and 32Mi to 128Mi]
  segue/metrics-port        [default: 9464, or 29464 beside other applications]
  segue/data-dir            [default: the mount that ends in /data, or else
                            that of the first claim]")]
pub struct InjectArgs {
    /// Image with the segue binary and nft.
    #[arg(long, value_name = "IMAGE", default_value = concat!("segue:", env!("CARGO_PKG_VERSION")))]
    pub image: String,
    /// How connections reach the sidecar. The policy chooses front wherever Pod Security forbids NET_ADMIN.
    #[arg(long, default_value = "intercept")]
    pub mode: Mode,
    /// Version of the policy's API: v1beta1 from Kubernetes 1.34 on, v1 from 1.36 on.
    #[arg(long, value_name = "VERSION", default_value = "v1beta1", value_parser = ["v1beta1", "v1"], conflicts_with = "manifests")]
    pub api_version: String,
    /// Manifests to add Segue to, or `-` for stdin. Without them, a MutatingAdmissionPolicy is printed.
    #[arg(value_name = "FILE")]
    pub manifests: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// Redirect each replica's own connection. An init container needs NET_ADMIN.
    Intercept,
    /// Listen at the server's address. This needs no privileges, but clients pass through the sidecar.
    Front,
}

/// Prints the admission policy, or the given manifests with Segue injected.
///
/// # Errors
/// Fails if the manifests can't be read or are not valid YAML.
pub fn run(args: &InjectArgs) -> Result<(), Failure> {
    let is_front = args.mode == Mode::Front;
    let Some(file) = &args.manifests else {
        return print(&inject::policy(&args.image, is_front, &args.api_version)?);
    };
    let mut bytes = Vec::new();
    let read = if file == Path::new("-") {
        io::stdin().read_to_end(&mut bytes)
    } else {
        std::fs::File::open(file).and_then(|mut opened| opened.read_to_end(&mut bytes))
    };
    read.map_err(Error::cannot("read", file))?;
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text =
        text.ok_or_else(|| Error::invalid("the manifests are not UTF-8 text: save them in that encoding"))?;
    let inject::Filtered { manifests, count, mut warnings } = inject::filter(&text, &args.image, is_front)?;
    if count == 0 {
        warnings
            .push("no pod with a server was found; see the annotations in `segue inject --help`".to_owned());
    }
    for warning in warnings {
        let _unwritable = writeln!(io::stderr(), "segue: {warning}");
    }
    print(&manifests)
}
