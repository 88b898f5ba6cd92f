//! The steps that are possible in each state of the model, and the properties that must hold in every state.
//!
//! The clock can advance at any step, so the first claim and its messages can be delayed for any length of time. Clocks
//! do not drift, and the service loses no data.
use lock_core::{Attempt, BootTime, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Release};
use stateright::{Model, Property};

use crate::keeper::{Call, Keeper, START, STATES, Stage};
use crate::lease::{CommandKind, LeaseStatus};
use crate::lifecycle::Event;
use crate::scenario::{Scenario, TICK, TTL};
use crate::service::{Request, Response, Service};

// The indexes of the two claims' keepers.
const FIRST: usize = 0;
const SECOND: usize = 1;

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct World {
    now: BootTime,
    service: Service,
    keepers: Vec<Keeper>,
    /// How many more disturbances may occur.
    disturbances: u8,
    /// Whether a request has reached the service after its keeper gave up on it. The keeper then cannot know when the
    /// resulting entry expires, so only a release can limit the entry's lifetime.
    had_late_request: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    Tick,
    /// A normal step of the keeper with this index.
    Normal(usize, Normal),
    /// A disturbance of the keeper with this index.
    Disturb(usize, Disturbance),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Normal {
    Wakeup,
    /// Moves the call with this index to its next stage.
    Call(usize),
    OldClaimDone,
    Admit,
    Release,
}

/// In `Overdue`, `Timeout` and `Reject`, the number is the index of one of the keeper's calls.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Disturbance {
    Overdue(usize),
    Timeout(usize),
    Reject(usize),
    Panic,
    Hint,
    Cancel,
    Close,
    Overload,
    Command(CommandKind),
}

impl Model for Scenario {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        let keepers = vec![Keeper::first(self), Keeper::second(self)];
        let disturbances = self.disturbances;
        vec![World { now: START, service: Service::default(), keepers, disturbances, had_late_request: false }]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        if world.now < START + TICK * self.ticks {
            steps.push(Step::Tick);
        }
        for (index, keeper) in world.keepers.iter().enumerate() {
            steps.extend(world.normal_steps(keeper).into_iter().map(|step| Step::Normal(index, step)));
            if index != SECOND && world.disturbances > 0 && keeper.wakes_at.is_some() {
                steps.extend(world.disturbances_of(keeper).into_iter().map(|step| Step::Disturb(index, step)));
            }
        }
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut world = world.clone();
        world.apply(self, step);
        // Once the second claim has started, run its steps immediately, except for its release. That removes most of
        // the states that would have to be explored.
        while world.keepers[SECOND].has_started() {
            let next = world.normal_steps(&world.keepers[SECOND]).into_iter().find(|step| *step != Normal::Release);
            let Some(step) = next else { break };
            world.apply(self, Step::Normal(SECOND, step));
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        // A property's condition cannot capture a variable, so the state is a const parameter.
        fn reaches<const STATE: usize>() -> Property<Scenario> {
            Property::sometimes(STATES[STATE], |_, world: &World| world.keepers[FIRST].snapshot.state == STATE)
        }
        let mut properties = vec![
            Property::<Self>::always("exclusion", |_, world| {
                world.keepers.iter().filter(|keeper| keeper.holds(world.now)).count() <= 1
            }),
            Property::<Self>::always("release comes last", |_, world| {
                world.keepers.iter().all(|keeper| !keeper.has_sent_after_release)
            }),
            Property::<Self>::always("one reply", |_, world| {
                world.keepers.iter().all(|keeper| match keeper.replies {
                    0 => keeper.wakes_at.is_some() || keeper.is_caller_gone,
                    replies => replies == 1,
                })
            }),
            Property::<Self>::always("nothing is forgotten", |scenario, world| {
                let mut entries = world.service.holder.iter().chain(&world.service.waiter);
                entries.all(|entry| {
                    let mut keepers = world.keepers.iter();
                    keepers.any(|keeper| keeper.owner() == entry.owner && world.accounts_for_entry(scenario, keeper))
                })
            }),
        ];
        properties.extend([reaches::<0>(), reaches::<1>(), reaches::<2>(), reaches::<3>(), reaches::<4>()]);
        properties.extend([reaches::<5>(), reaches::<6>(), reaches::<7>(), reaches::<8>(), reaches::<9>()]);
        properties.extend([reaches::<10>(), reaches::<11>()]);
        properties
    }
}

impl World {
    fn apply(&mut self, scenario: &Scenario, step: Step) {
        let (index, event) = match step {
            Step::Tick => {
                self.now = self.now + TICK;
                return self.service.expire(self.now);
            }
            Step::Normal(index, step) => (index, self.proceed(scenario, index, step)),
            Step::Disturb(index, disturbance) => (index, self.disturb(index, disturbance)),
        };
        let Some(event) = event else { return };
        if let Some(old) = self.keepers[index].handle(scenario, self.now, event) {
            self.keepers[index].old_claim = Some(self.keepers.len());
            self.keepers.push(old);
        }
    }

    /// Returns whether `keeper` accounts for its entry at the service: either the keeper is still running, or `close`
    /// would report its lock as unreleased.
    fn accounts_for_entry(&self, scenario: &Scenario, keeper: &Keeper) -> bool {
        let remote = &keeper.snapshot.lifecycle.remote;
        let is_unexpired = self.now < remote.expires_by(&scenario.settings.capabilities) || self.had_late_request;
        keeper.wakes_at.is_some() || (remote.needs_release() && is_unexpired)
    }

    fn normal_steps(&self, keeper: &Keeper) -> Vec<Normal> {
        let is_due = keeper.wakes_at.is_some_and(|deadline| deadline <= self.now);
        let is_old_done = keeper.old_claim.is_some_and(|old| self.keepers[old].wakes_at.is_none());
        let mut steps = Vec::new();
        if is_due {
            steps.push(Normal::Wakeup);
        }
        if keeper.is_overloaded && STATES[keeper.snapshot.state] == "Delayed" {
            steps.push(Normal::Admit);
        }
        if is_old_done && keeper.wakes_at.is_some() {
            steps.push(Normal::OldClaimDone);
        }
        if keeper.holds(self.now) {
            steps.push(Normal::Release);
        }
        steps.extend((0..keeper.calls.len()).map(Normal::Call));
        steps
    }

    fn disturbances_of(&self, keeper: &Keeper) -> Vec<Disturbance> {
        let mut possible = Vec::new();
        for (index, call) in keeper.calls.iter().enumerate() {
            if matches!(call.stage, Stage::Sent | Stage::Responded(_)) {
                possible.extend([Disturbance::Timeout(index), Disturbance::Panic]);
                let may_be_overdue = !call.is_overdue && matches!(call.request, Request::Acquire { .. });
                if may_be_overdue {
                    possible.push(Disturbance::Overdue(index));
                }
            }
            if call.stage == Stage::Sent {
                possible.push(Disturbance::Reject(index));
            }
        }
        if keeper.is_watching {
            possible.push(Disturbance::Hint);
        }
        if keeper.replies == 0 && !keeper.is_caller_gone {
            possible.push(Disturbance::Cancel);
        }
        if !keeper.is_closing {
            possible.push(Disturbance::Close);
        }
        let needs_admission = matches!(STATES[keeper.snapshot.state], "Queued" | "BackingOff" | "Retrying");
        if needs_admission && !keeper.is_overloaded {
            possible.push(Disturbance::Overload);
        }
        if keeper.holds(self.now) && keeper.command.is_none() {
            possible.extend([CommandKind::Extend(Some(TTL + TICK)), CommandKind::Verify].map(Disturbance::Command));
        }
        possible
    }

    /// Applies a normal step to the keeper at `index`. Returns the event for its lifecycle, if the step causes one.
    fn proceed(&mut self, scenario: &Scenario, index: usize, step: Normal) -> Option<Event> {
        let keeper = &mut self.keepers[index];
        match step {
            Normal::Wakeup => return Some(Event::Wakeup),
            Normal::OldClaimDone => return keeper.old_claim.take().map(|_| Event::OldClaimDone),
            Normal::Admit => {
                keeper.is_overloaded = false;
                keeper.signal();
            }
            Normal::Release => {
                keeper.command.get_or_insert(CommandKind::Release);
                keeper.end_lease(LeaseStatus::Released);
                keeper.signal();
            }
            Normal::Call(number) => {
                let Call { owner, request, stage, .. } = keeper.calls[number];
                let mut arrive = || self.service.handle(&scenario.settings.capabilities, self.now, owner, request);
                match stage {
                    Stage::Spawned => keeper.start_call(number),
                    Stage::Sent => keeper.calls[number].stage = Stage::Responded(arrive()),
                    Stage::Responded(response) => {
                        keeper.calls.remove(number);
                        return Some(event_of(request, response));
                    }
                    Stage::Orphaned => {
                        arrive();
                        keeper.calls.remove(number);
                        self.had_late_request |= !matches!(request, Request::Release { .. });
                    }
                }
            }
        }
        None
    }

    /// Like `proceed`, for a disturbance.
    fn disturb(&mut self, index: usize, disturbance: Disturbance) -> Option<Event> {
        self.disturbances -= 1;
        let keeper = &mut self.keepers[index];
        match disturbance {
            Disturbance::Overdue(number) => {
                keeper.calls[number].is_overdue = true;
                return Some(Event::Overdue);
            }
            Disturbance::Timeout(number) => {
                let call = keeper.calls[number];
                keeper.cancel(|other| *other == call);
                return Some(event_of(call.request, Response::Timeout));
            }
            Disturbance::Reject(number) => {
                let call = keeper.calls.remove(number);
                return Some(event_of(call.request, Response::Rejection));
            }
            Disturbance::Panic => {
                let lease = keeper.lease.take().filter(|lease| lease.status != LeaseStatus::Lost);
                keeper.cancel(|_| true);
                keeper.is_caller_gone = true;
                keeper.is_watching = false;
                keeper.command = None;
                keeper.old_claim = None;
                return Some(Event::Panicked(lease.map(|lease| lease.deadline)));
            }
            Disturbance::Hint => {
                keeper.is_watching = false;
                return Some(Event::Hint);
            }
            Disturbance::Cancel => keeper.is_caller_gone = true,
            Disturbance::Overload => keeper.is_overloaded = true,
            Disturbance::Close => keeper.is_closing = true,
            Disturbance::Command(command) => keeper.command = Some(command),
        }
        keeper.signal();
        None
    }
}

fn event_of(request: Request, response: Response) -> Event {
    let outcome = match response {
        Response::Success => Ok(true),
        Response::Refusal => Ok(false),
        Response::Rejection => Err(Error::new(ErrorKind::Denied, "rejected")),
        Response::Timeout => Err(Error::new(ErrorKind::Unavailable, "timed out")),
    };
    match request {
        Request::Acquire { ttl, .. } => Event::AcquireResponse(outcome.map(|is_granted| {
            if is_granted {
                Attempt::Granted(Grant::new(FencingToken::MAX, ttl))
            } else {
                Attempt::Contended(Contention::new())
            }
        })),
        Request::Extend(request) => Event::ExtendResponse(
            request,
            outcome.map(|is_held| if is_held { Extension::extended(request.ttl) } else { Extension::Lost }),
        ),
        Request::Release { .. } => {
            Event::ReleaseResponse(outcome.map(|was_held| if was_held { Release::Released } else { Release::NotHeld }))
        }
    }
}
