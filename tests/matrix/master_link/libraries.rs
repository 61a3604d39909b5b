//! Tests client libraries and job queues, with their default settings, through a master link.

use std::{thread, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    client_libraries::{Access, Library, LibraryWriter},
    netns::Host,
    server::SYNC_TIME_MAX,
};

use super::site::{Raw, Site};

const SWITCHOVERS: u32 = 20;

#[test]
#[ignore = "fetches Celery, RQ, BullMQ and Go"]
fn libraries_and_job_queues_notice_none_of_twenty_switchovers() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let mut writers = Vec::new();
    for (library, link) in [(Library::PythonJobs, 0), (Library::NodeJobs, 1), (Library::Redigo, 0)] {
        writers.push(LibraryWriter::start(
            library,
            &Access::Link(Host::LOOPBACK.address(site.links[link])),
            &Host::LOOPBACK,
        )?);
    }
    let mut client = Raw::connect(site.links[0])?;
    let are_working = wait_for(SYNC_TIME_MAX, || {
        writers.iter_mut().try_for_each(LibraryWriter::check_runs)?;
        Ok((client.ask("EXISTS celery:works rq:works bullmq:works redigo:0")? == "4").then_some(()))
    })?;
    are_working.context("the workers don't start")?;
    for _ in 0..SWITCHOVERS {
        site.await_sidecars()?;
        site.switch_over()?;
        thread::sleep(Duration::from_millis(500));
    }
    for writer in writers {
        let (library, written) = (writer.library, writer.stop().with_context(|| site.logs())?);
        println!("{library:?}: {written:?}");
        ensure!(written.written > u64::from(SWITCHOVERS) && written.missing == 0, "{library:?}: {written:?}");
    }
    println!("{} connections carried", site.count("carried")?);
    ensure!(site.count("closed")? == 0.0, "{}", site.logs());
    Ok(())
}
