use proptest::prelude::*;

use super::*;

fn record(name: &str, label: Option<&str>) -> Record {
    let mut claim = Claim::new(LockName::new(name).unwrap(), Duration::from_secs(30));
    claim.about.label = label.map(ToOwned::to_owned);
    claim.about.since = UNIX_EPOCH + Duration::from_millis(1_700_000_000_123);
    let now = BootTime::from_boot(Duration::new(12, 345));
    let record = Record::free(&claim.name, Generation(7), Generation(8), ClockId::here().unwrap());
    record.granted(&claim, now, "file 7".parse().unwrap())
}

#[test]
fn a_record_survives_text() {
    let longest = "é".repeat(LockName::MAX_BYTES / 2);
    for (name, label) in [("a/b", None), ("%0A", Some("")), (&longest, Some("check 1\nheld 0\n\u{85}%"))] {
        let record = record(name, label);
        assert_eq!(Record::parse(record.to_text().as_bytes()), Ok(record));
    }
    let free = Record::free(&LockName::new("a").unwrap(), Generation(3), Generation(9), ClockId::here().unwrap());
    assert_eq!(Record::parse(free.to_text().as_bytes()), Ok(free));
}

#[test]
fn the_longest_record_can_be_read() {
    let mut record = record(&"\u{ffff}".repeat(LockName::MAX_BYTES / 3), Some(&"\u{ffff}".repeat(5000)));
    record.grant.as_mut().unwrap().about.host = "é".repeat(5000).into();
    let text = record.to_text();
    assert!(text.len() <= LONGEST, "{}", text.len());
    let read = Record::parse(text.as_bytes()).unwrap();
    assert_eq!(read.grant.unwrap().about.label.unwrap().len(), LONGEST_TEXT - LONGEST_TEXT % 3);
}

#[test]
fn one_digit_in_place_makes_it_free() {
    let record = record("a", Some("label"));
    let mut bytes = record.to_text().into_bytes();
    bytes[HELD_AT..HELD_AT + FREE.len()].copy_from_slice(FREE);
    let read = Record::parse(&bytes).unwrap();
    assert!(!read.grant.as_ref().unwrap().held);
    assert_eq!(read.grant.unwrap().owner, record.grant.unwrap().owner);
}

#[test]
fn names_reach_the_disk_before_tokens_that_are_not_reserved() {
    let here = ClockId::here().unwrap();
    let mut first = record("a", None);
    let (next, must_reach) = first.successor(here);
    assert_eq!((next.generation, next.reserved, must_reach), (Generation(8), Generation(8).last_reserved(), true));
    // Its maker may have died before it was on disk.
    assert!(next.successor(here).1);
    (first.reserved, first.lasts) = (Generation(8), true);
    let (second, must_reach) = first.successor(here);
    assert_eq!(
        (second.generation, second.reserved, second.lasts, must_reach),
        (Generation(8), Generation(8), true, false)
    );
    assert!(second.successor(here).1);
    // After a reboot, what was reserved may have been given out.
    for lasts in [false, true] {
        first.lasts = lasts;
        let (next, must_reach) = first.successor(&ClockId { boot: "next".to_owned(), ..here.clone() });
        assert_eq!((next.generation, must_reach), (Generation(9), true));
    }
}

#[test]
fn records_of_earlier_versions_are_read() {
    let text = record("a", None).to_text();
    let lines =
        text.lines().filter(|line| !["lasts", "reserved", "life", "check"].iter().any(|key| line.starts_with(key)));
    let body: String = lines.map(|line| format!("{line}\n")).collect();
    let read = Record::parse(format!("{body}check {}\n", checksum(&body)).as_bytes()).unwrap();
    assert_eq!((read.reserved, read.lasts), (read.generation, false));
    assert_eq!(read.grant.unwrap().life, None);
}

#[test]
fn a_record_cut_anywhere_is_no_record() {
    let bytes = record("a", Some("label")).to_text().into_bytes();
    for length in 0..bytes.len() {
        assert!(Record::parse(&bytes[..length]).is_err(), "{length}");
    }
}

#[test]
fn a_record_with_a_changed_byte_is_no_record() {
    let bytes = record("a", Some("label")).to_text().into_bytes();
    for at in (0..bytes.len()).filter(|at| ![HELD_AT, LASTS_AT].contains(at)) {
        for byte in [0, b'0', b'1', b'\n', b' ', 0xff] {
            let mut changed = bytes.clone();
            changed[at] = byte;
            assert_eq!(Record::parse(&changed).is_ok(), changed == bytes, "byte {at} made {byte}");
        }
    }
}

#[test]
fn a_checksum_makes_no_record_of_other_text() {
    let text = record("a", None).to_text();
    let body = text.rsplit_once("check ").unwrap().0;
    let [longer, shorter] = [format!("{body}more 1\n"), body[..body.len() - 1].to_owned()];
    for body in
        ["", "\n", HEAD, &longer, &shorter, &body.replace("next 8", "next 7"), &body.replace("held 1", "held 2")]
    {
        let signed = format!("{body}check {}\n", checksum(body));
        assert!(Record::parse(signed.as_bytes()).is_err(), "{body:?}");
    }
}

proptest! {
    #[test]
    fn other_files_are_no_records(bytes: Vec<u8>) {
        prop_assert!(Record::parse(&bytes).is_err());
    }

    #[test]
    fn whatever_a_holder_says_of_itself_is_read_back(name in "\\PC{1,40}", label: Option<String>, host: String) {
        let mut record = record(&name, label.as_deref());
        let about = &mut record.grant.as_mut().unwrap().about;
        about.host = cut(&host).to_owned().into();
        about.label = label.map(|label| cut(&label).to_owned());
        prop_assert_eq!(Record::parse(record.to_text().as_bytes()), Ok(record));
    }
}
