//! Carries out a conversion plan, writing the new files to the staging directory.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use indicatif::BinaryBytes;
use segue_core::LossPolicy;
use segue_family_redis::{
    convert::{self, Cause, Report, Salvage},
    files::{
        decide::{Conversion, describe_age},
        fit_nodes, judge,
    },
};
use segue_ops::{Error, Event, Progress};

use super::{
    Options, config,
    judgement::{Pinned, Prospect},
    observe::Target,
    swap::Swap,
};
use crate::{
    originals::{self, Reserve, Room},
    waiver::{self, Waiver},
};

const UNCHANGED: &str = "nothing was changed";

/// Replacement content for a config, ACL or `nodes.conf` file that a newer server may have rewritten.
pub(super) struct TextEdit {
    /// The file's path, relative to the data directory.
    name: PathBuf,
    content: Vec<u8>,
    warnings: Vec<String>,
}

/// Returns the edits that make `nodes.conf` and any config files in the data directory readable by the target release.
///
/// # Errors
/// Fails if they would widen access, unless that is waived.
pub(super) fn text_edits(options: &Options, target: &Target) -> Result<Vec<TextEdit>, Error> {
    let mut edits = Vec::new();
    let nodes = target.files().nodes;
    if let Ok(text) = fs::read_to_string(target.dir.join(&nodes)) {
        let fitted = fit_nodes(&text, target.level);
        if fitted != text && nodes.is_relative() {
            edits.push(TextEdit { name: nodes, content: fitted.into_bytes(), warnings: Vec::new() });
        }
    }
    let Some(config) = target.config() else { return Ok(edits) };
    let (mut files, verdict) = config::adapt(config, &target.dir, target.level);
    let mut warnings =
        waiver::accept(verdict.findings(&target.release), options.widens_access).map_err(|why| {
            Error::failed(format_args!(
                "{why}, or accept that with SEGUE_WAIVE={}; {UNCHANGED}",
                Waiver::WiderAccess
            ))
        })?;
    let disabled =
        |name| format!("disabled {name} in the server's files, because {} lacks it", target.release);
    warnings.extend(verdict.names().into_iter().map(disabled));
    for (path, content, is_changed) in files.each().flat_map(|files| files.contents()) {
        if let (Ok(name), true) = (path.strip_prefix(&target.dir), is_changed) {
            edits.push(TextEdit { name: name.to_owned(), content, warnings: std::mem::take(&mut warnings) });
        }
    }
    Ok(edits)
}

/// Writes the converted data files and edited config files to the staging directory. Returns the warnings to show once they have
/// replaced the originals.
///
/// # Errors
/// Fails if a required conversion fails or would lose content.
pub(super) async fn stage(
    options: &Options,
    target: &Target,
    conversions: &[Conversion],
    edits: Vec<TextEdit>,
    swap: &mut Swap<'_>,
    progress: &Progress,
) -> Result<Vec<String>, Error> {
    let stager = Stager { options, target, conversions, progress };
    let mut warnings = Vec::new();
    for conversion in conversions {
        match stager.stage_conversion(conversion, swap).await {
            Ok(own) => warnings.extend(own),
            Err(error) if conversion.is_required => return Err(error),
            Err(error) => warnings.push(format!(
                "{} stays as it is, which matters only if the server loads it: {error}",
                conversion.source.display()
            )),
        }
    }
    for edit in edits {
        stager.stage_text(&edit, swap).map_err(|error| options.waivable(error))?;
        warnings.extend(edit.warnings);
    }
    Ok(warnings)
}

struct Stager<'a> {
    options: &'a Options,
    target: &'a Target,
    conversions: &'a [Conversion],
    progress: &'a Progress,
}

impl Stager<'_> {
    async fn stage_conversion(
        &self,
        conversion: &Conversion,
        swap: &mut Swap<'_>,
    ) -> Result<Vec<String>, Error> {
        let Target { dir, release, .. } = self.target;
        let input = dir.join(&conversion.source);
        let is_in_place = conversion.source == conversion.target;
        let replaced = [&conversion.target].into_iter().chain(&conversion.obsolete);
        let size_bytes = originals::size_bytes(&input);
        let mut prospect = Prospect {
            pinned: replaced.map(|name| dir.join(name)).find_map(Pinned::of),
            room: self.room(),
            source_bytes: size_bytes,
            converted_bytes: size_bytes,
            saves_beside_original: false,
        };
        check(&prospect)?;
        if let Some(room) = prospect.room {
            let deletions = originals::make_room(dir, &prospect.converting(room), Reserve::NextSave);
            deletions.into_iter().for_each(|deletion| (self.progress)(Event::Step(deletion)));
        }
        let renamed =
            if is_in_place { String::new() } else { format!(" to {}", conversion.target.display()) };
        let name = input.display();
        let size = BinaryBytes(size_bytes);
        (self.progress)(Event::Step(format!("converting {name} ({size}){renamed} for {release}")));

        let staged = swap.stage(&conversion.target).map_err(|error| self.options.waivable(error))?;
        let report = match self.convert(conversion, &input, &staged).await {
            Ok(report) => report,
            Err(error) => self
                .convert_damaged(conversion, &staged, error)
                .await
                .map_err(|error| self.options.waivable(error))?,
        };
        let mut warnings = Vec::from_iter(self.accept_losses(conversion, &report)?);
        // A snapshot without a limit on its age is one that the operator has chosen.
        if let Some(age) = conversion.substitute_age.filter(|_| self.options.snapshot_age_max < Duration::MAX)
        {
            warnings.push(format!(
                "the server has no append-only file with data, so it starts from {name}, which was saved {} ago",
                describe_age(age)
            ));
        }
        if conversion.only_unwraps {
            warnings.push(format!(
                "{release} would have dropped the transactions in {name}, because it replays them with the default user's rights, so \
                 they were unwrapped. To spare later starts that, disable that user with `user default off ~* +@all`"
            ));
        }
        if report.cut_off.is_some() {
            warnings.push(format!("dropped the incomplete last command of {name}"));
        }
        keep_time(&input, &staged).map_err(Error::cannot("write", &staged))?;
        prospect.converted_bytes = report.written_bytes;
        prospect.saves_beside_original = !report.is_complete() && self.target.writes_files;
        check(&prospect)?;
        self.schedule(conversion, &report, swap);
        Ok(warnings)
    }

    fn schedule(&self, conversion: &Conversion, report: &Report, swap: &mut Swap<'_>) {
        let Conversion { source, target, obsolete, .. } = conversion;
        if source != target {
            swap.add(target);
        } else if report.changed {
            swap.replace(target);
        }
        if let Some(obsolete) = obsolete {
            swap.set_aside(obsolete, target);
        }
        // The server's next save would overwrite a snapshot that has become its append-only file.
        let is_replaced = self.conversions.iter().any(|other| other.target == *source);
        if !report.is_complete() && conversion.substitute_age.is_some() && !is_replaced {
            swap.set_aside(source, target);
        }
        if report.is_complete() && !conversion.displaces_data && self.options.reserve.is_some() {
            [target].into_iter().chain(obsolete).for_each(|name| swap.allow_deletion(name));
        }
    }

    /// Measures the volume, unless its room isn't to be checked. If that fails, the conversion is tried anyway.
    fn room(&self) -> Option<Room> {
        self.options.reserve?;
        let warn =
            |error| (self.progress)(Event::Warning(format!("{error}, so its free space is not checked")));
        self.target.room().map_err(warn).ok()
    }

    async fn convert(&self, conversion: &Conversion, input: &Path, output: &Path) -> Result<Report, Error> {
        let options = self.target.judge().options(conversion, input, output);
        convert::run(&options, std::future::pending::<()>(), self.progress).await.map_err(|failure| {
            let cause = match failure.cause {
                Cause::Input(message) => message,
                Cause::Output(error) => format!("{}: cannot write its conversion: {error}", input.display()),
                other => format!("{}: {other}", input.display()),
            };
            Error::Aborted { cause, state: UNCHANGED }
        })
    }

    /// Deals with a conversion that has failed with `error`. If the server's options tolerate the file's damage, what it would load is
    /// converted.
    async fn convert_damaged(
        &self,
        conversion: &Conversion,
        output: &Path,
        error: Error,
    ) -> Result<Report, Error> {
        let Target { dir, command, level, .. } = self.target;
        let judge = self.target.judge();
        let Ok(file) = Salvage::open(&judge, &conversion.source) else { return Err(error) };
        let Ok(Some(damage)) = file.find_damage(self.progress) else { return Err(error) };
        if !damage.is_tolerated(&command.settings, *level) {
            return Err(Error::failed(format_args!(
                "{damage}, so {UNCHANGED}. To truncate it and keep what is readable, run `segue rescue {}` in this image, as \
                 docs/rescue.md shows",
                dir.display()
            )));
        }
        let cut = Swap::staging(dir).join("cut");
        fs::create_dir_all(&cut).map_err(Error::cannot("write", &cut))?;
        file.write(&damage.cut, &cut, self.progress)?;
        let report = self.convert(conversion, &cut.join(&conversion.source), output).await?;
        (self.progress)(Event::Warning(format!("{damage}, which the server's options tolerate")));
        Ok(report.of_damaged_file())
    }

    /// Applies the loss policy to a conversion's data losses. Returns a warning that lists them under `degrade`, and an error
    /// under `refuse`.
    fn accept_losses(&self, conversion: &Conversion, report: &Report) -> Result<Option<String>, Error> {
        let Target { dir, release, .. } = self.target;
        let name = conversion.source.display();
        let mut losses: String = report.losses.of_data().map(|loss| format!("\n  {name}: {loss}")).collect();
        if !losses.is_empty() && report.losses.has_module_data() && self.target.has_guessed_modules() {
            losses += "\nSegue found no module in the image that reads this data. If a script loads one, list it in SEGUE_MODULES.";
        }
        match self.options.loss {
            _ if losses.is_empty() => Ok(None),
            LossPolicy::Degrade => Ok(Some(format!(
                "omitted what {release} can't hold; docs/troubleshooting.md explains each kind of loss:{losses}"
            ))),
            LossPolicy::Refuse if !conversion.is_required => {
                Err(Error::failed(format_args!("{release} can't hold some of its data:{losses}")))
            }
            LossPolicy::Refuse => Err(Error::failed(format_args!(
                "{release} can't hold some of the data in {}, so {UNCHANGED}:{losses}\nTo keep it, return to the previous \
                 image or package. If you change those keys or drop search indexes there, run SAVE afterwards on every server, or BGREWRITEAOF if it \
                 has an append-only file. {}",
                dir.display(),
                self.options.how_to_accept
            ))),
        }
    }

    fn stage_text(&self, edit: &TextEdit, swap: &mut Swap<'_>) -> Result<(), Error> {
        let original = self.target.dir.join(&edit.name);
        let staged = swap.stage(&edit.name)?;
        let model = fs::metadata(&original).map_err(Error::cannot("read", &original))?;
        let mut file = File::create(&staged).map_err(Error::cannot("write", &staged))?;
        convert::copy_permissions(&file, &model, &original, self.progress)?;
        file.write_all(&edit.content)
            .and_then(|()| file.sync_all())
            .map_err(Error::cannot("write", &staged))?;
        swap.replace(&edit.name);
        if self.options.reserve.is_some() {
            swap.allow_deletion(&edit.name);
        }
        Ok(())
    }
}

fn check(prospect: &Prospect) -> Result<(), Error> {
    let Some(found) = prospect.refusal() else { return Ok(()) };
    Err(Error::failed(format_args!("{}, so {UNCHANGED}: {}", found.text, found.remedy.unwrap_or_default())))
}

/// Copies the original's modification time to the converted files, because the next start compares these times to find the newest
/// data.
fn keep_time(original: &Path, converted: &Path) -> io::Result<()> {
    let Some(time) = judge::written_at(original) else { return Ok(()) };
    for part in judge::parts(converted) {
        let _needs_ownership = File::open(part)?.set_modified(time);
    }
    Ok(())
}
