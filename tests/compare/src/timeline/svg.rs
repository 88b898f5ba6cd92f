//! The picture itself.
use lock_conformance::{Hold, What};
use lock_core::BootTime;
use maud::{Markup, PreEscaped, html};

use super::bars::{self, Bar, Lane, Lasting};
use super::layout::{HEAD, LINE, Layout, Row, WIDTH};
use super::moments::{self, Done};
use super::{STYLE, Scene};
use crate::trial_log::{Deed, Line};

/// A trial as an element of a page that has the [`STYLE`]; nothing where nothing happened.
pub(crate) fn draw(title: &str, lines: &[Line]) -> Markup {
    svg(title, lines, &html!())
}

/// A trial as a file of its own.
pub(crate) fn alone(title: &str, lines: &[Line]) -> Markup {
    svg(title, lines, &html! { style { (PreEscaped(STYLE)) } })
}

fn svg(title: &str, lines: &[Line], style: &Markup) -> Markup {
    let scene = Scene::of(lines);
    let moments = moments::of(&scene);
    let (Some(first), Some(last)) = (moments.first(), moments.last()) else { return html!() };
    let (begin, end) = (first.at, last.at);
    let time = |at: BootTime| {
        let seconds = at.since(begin).as_secs_f64();
        // The column has room for five characters.
        if seconds < 99.99 { format!("{seconds:.2}") } else { format!("{seconds:.1}") }
    };
    let words: Vec<_> = moments.iter().map(|moment| format!("{} s: {}", time(moment.at), moment.says)).collect();
    let bars = bars::of(&scene, end);
    let layout = Layout::new(moments, &bars);
    let extended = scene.history.events().iter().filter(|event| matches!(event.what, What::Extended { .. }));
    let headings = layout.lanes.iter().map(|lane| lane.heading());
    let headings = headings.chain(layout.resources.iter().map(|resource| resource.heading.to_owned()));
    html! {
        svg.picture xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (layout.height.ceil()) } width=(WIDTH) height=(layout.height.ceil())
            role="img" aria-label={ (title) ". " (words.join(" ")) } {
            (style)
            text.time x="30" y=(HEAD - 8.0) { "s" }
            @for (column, heading) in headings.enumerate() {
                text transform={ "translate(" (layout.x(column) + 3.0) " " (HEAD - 8.0) ") rotate(-45)" } { (heading) }
                line.lane x1=(layout.x(column)) x2=(layout.x(column)) y1=(HEAD) y2=(layout.height) {}
            }
            @for (from, until) in overlaps(&scene.holds) {
                rect.both x=(layout.x(0) - 11.0) y=(layout.y(from)) width=(layout.x(2) - layout.x(0) - 1.0)
                    height=(layout.y(until) - layout.y(from)) {}
            }
            @for bar in &bars { (drawn(&layout, bar)) }
            @for event in extended {
                @let (x, y) = (layout.lane(Lane::Worker(event.process())), layout.y(event.at));
                line.extended x1=(x - 6.0) x2=(x + 6.0) y1=(y) y2=(y) {}
            }
            @for (number, row) in layout.rows.iter().enumerate() {
                @let now = time(row.moment.at);
                @if number == 0 || time(layout.rows[number - 1].moment.at) != now {
                    text.time x="30" y=(row.y + 4.0) { (now) }
                }
                (told(&layout, row))
            }
        }
    }
}

impl Lane {
    fn heading(self) -> String {
        match self {
            Self::Worker(number) => format!("worker {number}"),
            Self::Service => "lock service".to_owned(),
            Self::Faults => "faults".to_owned(),
        }
    }
}

/// When two took themselves for the holder.
fn overlaps(holds: &[Hold]) -> impl Iterator<Item = (BootTime, BootTime)> {
    holds.windows(2).map(|pair| (pair[1].granted, pair[0].end.min(pair[1].end))).filter(|(from, until)| from < until)
}

fn drawn(layout: &Layout, bar: &Bar) -> Markup {
    let class = match bar.what {
        Lasting::Waits => "waits".to_owned(),
        Lasting::Has(who) => format!("has {}", layout.colour(Lane::Worker(who))),
        Lasting::Unknown => "has unknown".to_owned(),
        Lasting::Paused => "paused".to_owned(),
        Lasting::Dead => "dead".to_owned(),
        Lasting::Broken => "broken".to_owned(),
    };
    let x = layout.lane(bar.lane);
    html! { line class=(class) x1=(x) x2=(x) y1=(layout.y(bar.from)) y2=(layout.y(bar.until)) {} }
}

/// A row: what happened, in words and at the resources.
fn told(layout: &Layout, row: &Row) -> Markup {
    let (x, text) = (layout.lane(row.moment.lane), layout.text());
    html! {
        line.leads x1=(x) x2=(text - 3.0) y1=(row.y) y2=(row.y) {}
        circle cx=(x) cy=(row.y) r="2.5" {}
        @for (column, resource) in layout.resources.iter().enumerate() {
            @if let Some(done) = row.moment.deeds[resource.fence] {
                (deed(layout.x(layout.lanes.len() + column), row.y, done, layout.colour(row.moment.lane)))
            }
        }
        text.wrong[row.moment.is_wrong] y=(row.y + 4.0) {
            @for (number, line) in row.text.iter().enumerate() {
                tspan x=(text) dy=[(number > 0).then_some(LINE)] { (line) }
            }
        }
    }
}

fn deed(x: f64, y: f64, done: Done, colour: &str) -> Markup {
    let (class, shown) = match done.deed {
        Deed::Read(value) => ("read", value.to_string()),
        Deed::Written(value) => ("written", value.to_string()),
        Deed::ReadRefused | Deed::WriteRefused => ("refused", "✕".to_owned()),
    };
    html! {
        g class={ (class) " " (colour) @if done.is_wrong { " wrong" } } {
            rect x=(x - 8.0) y=(y - 7.0) width="16" height="14" rx="3" {}
            text x=(x) y=(y + 4.0) { (shown) }
        }
    }
}
