//! Dates and times of day in words, such as `yesterday 14:30` or `Wed Dec 30 09:00:00 UTC 2026`.
//!
//! Programs print the same parts in many orders, so each word is recognized by its form. A date in
//! digits must begin with its year, because 01/02/2026 is a different day in different countries.

use jiff::{
    Span, Timestamp, Zoned,
    civil::{Date, DateTime, Time},
    tz::{self, Offset, TimeZone},
};

use crate::decimal::{is_digits, split_while};

const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

/// Abbreviations with one common meaning, and their hours east of UTC. Others, such as CST and IST,
/// are accepted only where they are the local zone's.
const ABBREVIATIONS: [(&str, i8); 11] = [
    ("CET", 1),
    ("CEST", 2),
    ("EET", 2),
    ("EEST", 3),
    ("JST", 9),
    ("EST", -5),
    ("EDT", -4),
    ("MST", -7),
    ("MDT", -6),
    ("PST", -8),
    ("PDT", -7),
];

/// The parts that a text has. None may occur twice.
#[derive(Default)]
pub(crate) struct Parts<'a> {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// From 1 for Monday.
    weekday: Option<i8>,
    days_from_today: Option<i8>,
    time: Option<Time>,
    is_afternoon: Option<bool>,
    offset: Option<Offset>,
    zone_name: Option<&'a str>,
}

impl<'a> Parts<'a> {
    /// `None` unless `text` is a date, a time of day, or both.
    pub(crate) fn of(text: &'a str) -> Option<Self> {
        if let Ok(civil) = text.parse::<DateTime>() {
            let mut parts = Self { time: Some(civil.time()), ..Self::default() };
            parts.zone_name = text.split(['[', ']']).nth(1).filter(|name| !name.contains('='));
            return parts.set_date(civil.date()).map(|()| parts);
        }
        // Quorate and JavaScript print the zone's name in parentheses after the offset.
        let remark = text.strip_suffix(')').and_then(|text| text.split_once(" ("));
        let words = remark.map_or(text, |(words, _)| words);
        let mut parts = Self::default();
        for word in words.split_whitespace() {
            parts.add(word.trim_end_matches(','))?;
        }
        if let Some((_, name)) = remark.filter(|_| parts.offset.is_none()) {
            set(&mut parts.zone_name, name)?;
        }
        if let Some(is_afternoon) = parts.is_afternoon {
            let time = parts.time.or_else(|| Time::new(parts.day.take()?, 0, 0, 0).ok());
            let time = time.filter(|time| (1..=12).contains(&time.hour()))?;
            let hour = time.hour() % 12 + if is_afternoon { 12 } else { 0 };
            parts.time = Some(time.with().hour(hour).build().ok()?);
        }
        let is_whole = match (parts.month, parts.day) {
            (Some(_), Some(_)) => parts.days_from_today.is_none(),
            (None, None) if parts.year.is_none() && parts.weekday.is_none() => {
                parts.time.is_some() || parts.days_from_today.is_some()
            }
            _ => false,
        };
        is_whole.then_some(parts)
    }

    /// Whether the text means the same everywhere and on every day.
    pub(crate) fn is_absolute(&self) -> bool {
        self.year.is_some() && (self.offset.is_some() || self.zone_name.is_some_and(is_utc))
    }

    /// Whether the text is a time of day that doesn't name its day.
    pub(crate) fn lacks_day(&self) -> bool {
        self.day.is_none() && self.days_from_today.is_none()
    }

    /// Completes the parts with the local zone, today's date and midnight.
    pub(crate) fn resolve(
        &self,
        now: Timestamp,
        local: Option<&TimeZone>,
    ) -> Result<Zoned, String> {
        if let Some(offset) = self.offset {
            return self.in_zone(now, &offset.to_time_zone());
        }
        let Some(name) = self.zone_name else {
            return self.in_zone(now, local.ok_or("it needs a zone, such as UTC or +01:00")?);
        };
        if is_utc(name) {
            return self.in_zone(now, &TimeZone::UTC);
        }
        if let Some(local) = local {
            let time = self.in_zone(now, local)?;
            if local.to_offset_info(time.timestamp()).abbreviation().eq_ignore_ascii_case(name) {
                return Ok(time);
            }
        }
        let zone = match ABBREVIATIONS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
            Some((_, hours)) => tz::offset(*hours).to_time_zone(),
            None => TimeZone::get(name).map_err(|_| {
                format!(
                    "the zone {name:?} is unknown or ambiguous; use UTC, +01:00 or Europe/Paris"
                )
            })?,
        };
        self.in_zone(now, &zone)
    }

    fn in_zone(&self, now: Timestamp, zone: &TimeZone) -> Result<Zoned, String> {
        let today = zone.to_datetime(now).date();
        let date = match self.month.zip(self.day) {
            Some((month, day)) => Date::new(self.year.unwrap_or(today.year()), month, day),
            None => today.checked_add(Span::new().days(self.days_from_today.unwrap_or(0))),
        };
        let date = date.map_err(|_| "there is no such day")?;
        if self.weekday.is_some_and(|weekday| weekday != date.weekday().to_monday_one_offset()) {
            return Err(format!("{date} is a {}", date.strftime("%A")));
        }
        let civil = date.to_datetime(self.time.unwrap_or_default());
        civil.to_zoned(zone.clone()).map_err(|error| error.to_string())
    }

    fn add(&mut self, word: &'a str) -> Option<()> {
        if word.starts_with(|c: char| c.is_ascii_digit()) {
            return self.add_digits(word);
        }
        let lower = word.to_ascii_lowercase();
        if let Some(month) = number_in(MONTHS, &lower) {
            return set(&mut self.month, month);
        }
        if let Some(weekday) = number_in(WEEKDAYS, &lower) {
            return set(&mut self.weekday, weekday);
        }
        if let Some(offset) = offset(lower.trim_start_matches("utc").trim_start_matches("gmt")) {
            return set(&mut self.offset, offset);
        }
        match lower.as_str() {
            "" | "at" => Some(()),
            "yesterday" => set(&mut self.days_from_today, -1),
            "today" => set(&mut self.days_from_today, 0),
            "tomorrow" => set(&mut self.days_from_today, 1),
            "am" | "pm" => set(&mut self.is_afternoon, lower == "pm"),
            _ if is_utc(word) || word.starts_with(|c: char| c.is_ascii_uppercase()) => {
                set(&mut self.zone_name, word)
            }
            _ => None,
        }
    }

    fn add_digits(&mut self, word: &'a str) -> Option<()> {
        let (digits, rest) = split_while(word, |c| c.is_ascii_digit());
        match (digits.len(), rest.to_ascii_lowercase().as_str()) {
            (4, "") => set(&mut self.year, digits.parse().ok()?),
            (4, _) => {
                let (date, time) = word.split_once('T').unwrap_or((word, ""));
                self.set_date(Date::strptime("%Y-%m-%d", date.replace('/', "-")).ok()?)?;
                self.add(time)
            }
            (1 | 2, "" | "st" | "nd" | "rd" | "th") => set(&mut self.day, digits.parse().ok()?),
            (1 | 2, after) if after.starts_with(':') || matches!(after, "am" | "pm") => {
                let (time, suffix) = split_while(word, |c| c.is_ascii_digit() || ":.,".contains(c));
                let padding = if digits.len() == 1 { "0" } else { "" };
                set(&mut self.time, format!("{padding}{time}").parse().ok()?)?;
                self.add(suffix)
            }
            _ => None,
        }
    }

    fn set_date(&mut self, date: Date) -> Option<()> {
        set(&mut self.year, date.year())?;
        set(&mut self.month, date.month())?;
        set(&mut self.day, date.day())
    }
}

/// `None` if the part was set already.
fn set<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

fn is_utc(name: &str) -> bool {
    ["UTC", "GMT", "Z"].iter().any(|utc| utc.eq_ignore_ascii_case(name))
}

/// The position, from 1, of the name that `word` spells or abbreviates.
fn number_in(names: &str, word: &str) -> Option<i8> {
    let position = names.split(' ').position(|name| word.len() >= 3 && name.starts_with(word))?;
    Some(position as i8 + 1)
}

/// Reads `+01:00`, `-0530` or `+2`.
fn offset(word: &str) -> Option<Offset> {
    let digits = word.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "00"),
    };
    if !is_digits(hours) || !is_digits(minutes) || hours.len() > 2 || minutes.len() != 2 {
        return None;
    }
    let minutes = minutes.parse::<i32>().ok().filter(|minutes| *minutes < 60)?;
    let seconds = hours.parse::<i32>().ok()? * 3_600 + minutes * 60;
    Offset::from_seconds(if word.starts_with('-') { -seconds } else { seconds }).ok()
}
