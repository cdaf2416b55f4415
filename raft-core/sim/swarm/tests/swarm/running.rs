//! A running `Member`, without the types of its release.

use quorate_raft::seam::Boxed;
use quorate_raft::{Error, Member, NodeStatus, ReadAt, ReadLevel, Verdict};
use quorate_raft_sim::real::Computer;
use quorate_swarm::{Listing, Place, Probe, padding};

use crate::releases::{Command, Response};
use crate::state::List;

pub(crate) type Answer<T> = Result<T, Error>;

/// The writes return the places of their commands.
pub(crate) trait AnyMember: Probe {
    fn computer(&self) -> &Computer;

    fn write(&self, number: u64) -> Boxed<'_, Answer<Place>>;

    fn write_many(&self, numbers: Vec<u64>) -> Boxed<'_, Vec<Answer<Place>>>;

    /// Also returns the level at which the read was served.
    fn read(&self, level: ReadLevel) -> Boxed<'_, Answer<(Listing, ReadLevel)>>;

    fn verdict(&self) -> Boxed<'_, Answer<Verdict>>;
}

pub(crate) struct Running<A: List> {
    pub(crate) computer: Computer,
    pub(crate) member: Member<A>,
}

impl<A: List> Probe for Running<A> {
    fn status(&self) -> NodeStatus {
        self.member.status()
    }

    fn corrupt(&self, flaw: u64) {
        let member = self.member.clone();
        let corrupt = move |state: &A, _| state.corrupt(flaw);
        self.computer
            .spawn(async move { drop(member.read(ReadLevel::Local, corrupt).await) });
    }
}

impl<A: List> AnyMember for Running<A> {
    fn computer(&self) -> &Computer {
        &self.computer
    }

    fn write(&self, number: u64) -> Boxed<'_, Answer<Place>> {
        Box::pin(async move { place_of::<A>(self.member.write(command::<A>(number)).await) })
    }

    fn write_many(&self, numbers: Vec<u64>) -> Boxed<'_, Vec<Answer<Place>>> {
        let commands = Vec::from_iter(numbers.into_iter().map(command::<A>));
        Box::pin(async move {
            let results = self.member.write_many(commands).await;
            results.into_iter().map(place_of::<A>).collect()
        })
    }

    fn read(&self, level: ReadLevel) -> Boxed<'_, Answer<(Listing, ReadLevel)>> {
        let view = |state: &A, at: ReadAt| (state.listing(), at.level_served);
        Box::pin(self.member.read(level, view))
    }

    fn verdict(&self) -> Boxed<'_, Answer<Verdict>> {
        Box::pin(self.member.verdict())
    }
}

pub(crate) fn command<A: List>(number: u64) -> A::Command {
    let padding = padding(number);
    Command { number, padding }.into()
}

pub(crate) fn place_of<A: List>(result: Answer<A::Response>) -> Answer<Place> {
    let Response {
        at: (index, entry), ..
    } = result?.into();
    Ok(Place { index, entry })
}
