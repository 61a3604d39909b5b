//! `segue inject`: prints an admission policy, adds Segue to Kubernetes manifests, or sets up Helm to do so.

use std::{
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use clap::{Args, ValueEnum, builder::NonEmptyStringValueParser};
use segue_container::inject::{self, PolicyApi};
use segue_ops::Error;

use crate::cli::{Failure, print};

const FILTER_FIRST: &str =
    "Do so once before you change the server's image, because a rollback needs a revision that has Segue.";

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue inject --image IMAGE --install-helm-plugin
  kubectl kustomize DIR | segue inject --image IMAGE - | kubectl apply -f -
  segue inject --image IMAGE | kubectl apply -f -

The first two forms filter manifests. The third installs admission policies, which apply to every namespace with the label \
segue=enabled, and need Kubernetes 1.36 or a feature gate.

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
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub image: String,
    /// How connections reach the sidecar. The policy chooses front wherever Pod Security forbids NET_ADMIN.
    #[arg(long, default_value = "intercept")]
    pub mode: Mode,
    /// Version of the policy's API [default: the one that kubectl's cluster serves, or v1beta1 without a cluster].
    #[arg(long, value_name = "VERSION", default_value = "v1beta1", hide_default_value = true, value_parser = ["v1beta1", "v1"], conflicts_with = "manifests")]
    pub api_version: String,
    /// Manifests to add Segue to, or `-` for stdin. Without them, a MutatingAdmissionPolicy is printed.
    #[arg(value_name = "FILE")]
    pub manifests: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Injection {
    #[command(flatten)]
    pub args: InjectArgs,
    /// Install a plugin for Helm 4 with this image and mode, for use with `--post-renderer segue`.
    #[arg(long, requires = "image", conflicts_with_all = ["manifests", "api_version"])]
    pub install_helm_plugin: bool,
    /// Whether `--api-version` was given.
    #[arg(skip)]
    pub has_api_version: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// Redirect each replica's own connection. An init container needs NET_ADMIN.
    Intercept,
    /// Listen at the server's address. This needs no privileges, but clients pass through the sidecar.
    Front,
}

impl InjectArgs {
    /// Returns the arguments of `segue` that repeat this command's image and mode.
    fn words(&self) -> Vec<String> {
        let mut words = vec!["inject".to_owned(), format!("--image={}", self.image)];
        words.extend((self.mode == Mode::Front).then(|| "--mode=front".to_owned()));
        words
    }
}

impl Injection {
    /// Runs `segue inject`.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let Self { mut args, install_helm_plugin, has_api_version } = self;
        if install_helm_plugin {
            return install_plugin(&args);
        }
        if args.manifests.is_none() && !has_api_version {
            match PolicyApi::discover() {
                PolicyApi::Served { version } => version.clone_into(&mut args.api_version),
                PolicyApi::Absent => return Err(advise_filter(&args)),
                PolicyApi::Unknown => {}
            }
        }
        run(&args)
    }
}

fn install_plugin(args: &InjectArgs) -> Result<(), Failure> {
    let program = std::env::current_exe()
        .map_err(|error| Failure::failed(format_args!("cannot locate the segue binary: {error}")))?;
    let mut arguments = args.words();
    arguments.push("-".to_owned());
    let file = inject::install_helm_plugin(&program, &arguments)?;
    print(&format!(
        "Installed {}.\nAdd --post-renderer segue to every helm install and helm upgrade.\n{FILTER_FIRST}\n",
        file.display()
    ))
}

fn advise_filter(args: &InjectArgs) -> Failure {
    let inject = args.words().join(" ");
    Failure::failed(format_args!(
        "\
kubectl's cluster doesn't serve MutatingAdmissionPolicy, which needs Kubernetes 1.36 or a feature gate.
Filter the manifests instead. With Helm 4:
  segue {inject} --install-helm-plugin
  helm upgrade RELEASE CHART --version VERSION --reuse-values --post-renderer segue --wait
Without Helm:
  segue {inject} FILE | kubectl apply -f -
{FILTER_FIRST}
The cluster must be able to pull the image in --image.
To print the policy for another cluster, specify --api-version."
    ))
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
