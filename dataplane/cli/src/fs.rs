//! `forebay fs …`: one file per subcommand.

mod ahead;
mod cat;
mod cp;
mod discard;
mod du;
mod editing;
mod editor;
mod file_list;
mod find;
mod flush;
mod free;
mod load;
mod location;
mod ls;
mod mkdir;
mod mount;
mod mounts;
mod moves;
mod mv;
mod pin;
mod problems;
mod put;
mod retry;
mod rm;
mod stat;
mod sync;
mod transfer;
mod unsent;

use crate::{
    args::{FsArgs, FsCommand},
    cluster::Target,
    failure::Failure,
};
use editing::Editing;
use file_list::List;
use forebay_rpc::Dialer;
use std::ffi::OsStr;

pub(crate) async fn run(dialer: &Dialer, args: FsArgs) -> Result<(), Failure> {
    let master = args.cluster.master.as_ref();
    let json = args.cluster.json;
    let at = |path: &OsStr| Target::find(dialer, master, path);
    let editing = |path| Editing::open(dialer, &args.cluster, path);
    match &args.command {
        FsCommand::Ls(a) => ls::run(&at(&a.path)?, json).await,
        FsCommand::Stat(a) => stat::run(&at(&a.path)?, json).await,
        FsCommand::Cat(a) => cat::run(dialer, &at(&a.path)?).await,
        FsCommand::Du(a) => du::run(&at(&a.path)?, json).await,
        FsCommand::Find(a) => find::run(&at(&a.path)?, &a.filter, json).await,
        FsCommand::Location(a) => location::run(&at(&a.path)?, json).await,
        FsCommand::Mounts(a) => mounts::run(&at(&a.path)?, json).await,
        FsCommand::Mount(a) => mount::mount(dialer, &args.cluster, a).await,
        FsCommand::Unmount(a) => mount::unmount(dialer, &args.cluster, a).await,
        FsCommand::Put(a) => put::run(dialer, &editing(&a.target).await?, a).await,
        FsCommand::Mkdir(a) => mkdir::run(&editing(&a.path).await?, a).await,
        FsCommand::Cp(a) => cp::run(&cp::Ends::find(at, a, false).await?, a, false, json).await,
        FsCommand::Mv(a) => {
            let is_in_mount = master.is_none();
            let ends = cp::Ends::find(at, a, is_in_mount && mv::is_link(&a.source)).await?;
            mv::run(&ends, a, is_in_mount, json).await
        }
        FsCommand::Move(a) => moves::run(&at(&a.path)?, a.dry_run, json).await,
        FsCommand::Load(a) => load::run(&at(&a.path)?, a, List::of(a, at)?, json).await,
        FsCommand::Rm(a) => rm::run(dialer, &args.cluster, a).await,
        FsCommand::Ahead(a) => ahead::run(a),
        FsCommand::Free(a) => free::run(&at(&a.path)?, json).await,
        FsCommand::Pin(a) => pin::run(&at(&a.path)?, true, json).await,
        FsCommand::Unpin(a) => pin::run(&at(&a.path)?, false, json).await,
        FsCommand::Sync(a) => sync::run(&at(&a.path)?, a.recursive, json).await,
        FsCommand::Flush(a) => flush::run(&at(&a.path)?).await,
        FsCommand::Problems(a) => problems::run(dialer, &at(&a.path)?, a.limit, json).await,
        FsCommand::Retry(a) => retry::run(dialer, &at(&a.path)?, a.force, json).await,
        FsCommand::Discard(a) => discard::run(dialer, &at(&a.path)?, a.recursive, json).await,
    }
}
