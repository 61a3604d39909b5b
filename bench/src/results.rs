//! Collects the samples from all rounds, and compares them with the goals.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::{
    goals::{Against, Bound, Goal, Metric, Sample, Subject},
    proxy::Rival,
};

const OTHER_PROXIES: [Rival; 3] = [Rival::Haproxy, Rival::Nginx, Rival::Envoy];

/// A goal and the measured value.
#[derive(Clone, Debug)]
pub struct Score {
    pub metric: Metric,
    pub goal: Goal,
    pub against: Option<Subject>,
    /// The median of the per-round ratios or, for an absolute goal, of the per-round values.
    pub value: f64,
}

impl Score {
    pub fn name(&self) -> String {
        match (self.against, self.goal.subject) {
            (None, Subject::Rival(Rival::Carrying)) => format!("{}, carrying", self.metric),
            (Some(against), Subject::Rival(Rival::Carrying)) => {
                format!("{}, carrying ÷ {against}", self.metric)
            }
            (None, _) => self.metric.to_string(),
            // Its metrics have another goal with the same rival.
            (Some(_), subject @ (Subject::TranslatedDual | Subject::Pinned | Subject::PinnedDual)) => {
                format!("{}, {subject}", self.metric)
            }
            (Some(against), _) => format!("{} ÷ {against}", self.metric),
        }
    }

    pub fn is_met(&self) -> bool {
        match self.goal.bound {
            Bound::Least => self.value >= self.goal.limit,
            Bound::Most => self.value <= self.goal.limit,
        }
    }
}

#[derive(Debug, Default)]
pub struct Results {
    /// The value measured in each turn, keyed by metric and subject, and then by round number.
    samples: BTreeMap<(Metric, Subject), BTreeMap<u32, Vec<f64>>>,
}

impl Results {
    pub fn add(&mut self, round: u32, subject: Subject, samples: Vec<Sample>) {
        for Sample(metric, value) in samples {
            self.samples.entry((metric, subject)).or_default().entry(round).or_default().push(value);
        }
    }

    pub fn median(&self, metric: Metric, subject: Subject) -> Option<f64> {
        median(self.rounds(metric, subject).into_values().collect())
    }

    /// Returns the mean value for each round, averaged over its turns.
    fn rounds(&self, metric: Metric, subject: Subject) -> BTreeMap<u32, f64> {
        let rounds = self.samples.get(&(metric, subject)).into_iter().flatten();
        rounds.map(|(round, turns)| (*round, turns.iter().sum::<f64>() / turns.len() as f64)).collect()
    }

    /// Returns the median of the per-round ratios between two subjects. Drift in the machine's speed cancels out, because it
    /// affects both subjects in a round.
    pub fn ratio(&self, metric: Metric, subject: Subject, against: Subject) -> Option<f64> {
        let (own, against) = (self.rounds(metric, subject), self.rounds(metric, against));
        median(own.iter().filter_map(|(round, value)| Some(value / against.get(round)?)).collect())
    }

    /// Returns the scores of all metrics that have a goal and were measured.
    pub fn scores(&self) -> Vec<Score> {
        let scores =
            |metric: Metric| metric.goals().into_iter().filter_map(move |goal| self.score(metric, goal));
        self.metrics().into_iter().flat_map(scores).collect()
    }

    fn metrics(&self) -> BTreeSet<Metric> {
        self.samples.keys().map(|(metric, _)| *metric).collect()
    }

    fn score(&self, metric: Metric, goal: Goal) -> Option<Score> {
        let against = |other| {
            Some(Score {
                metric,
                goal,
                against: Some(other),
                value: self.ratio(metric, goal.subject, other)?,
            })
        };
        match goal.against {
            Against::Nothing => {
                Some(Score { metric, goal, against: None, value: self.median(metric, goal.subject)? })
            }
            Against::Subject(other) => against(other),
            Against::BestProxy => {
                let scores = OTHER_PROXIES.into_iter().map(Subject::Rival).filter_map(against);
                let by_value = |a: &Score, b: &Score| a.value.total_cmp(&b.value);
                match goal.bound {
                    Bound::Least => scores.min_by(by_value),
                    Bound::Most => scores.max_by(by_value),
                }
            }
        }
    }

    /// Returns the minimal baseline proxy's ratio against the same competitor that `score` is measured against.
    fn of_bare(&self, score: &Score) -> Option<f64> {
        self.ratio(score.metric, Subject::Rival(Rival::Bare), score.against?)
    }

    pub fn table(&self) -> String {
        let mut text = String::from("medians over the rounds\n");
        for metric in self.metrics() {
            let subjects = self.samples.keys().filter(|(measured, _)| *measured == metric);
            let cells: Vec<String> = subjects
                .filter_map(|(_, subject)| {
                    let value = self.median(metric, *subject)?;
                    Some(format!("{subject} {}", number(value)))
                })
                .collect();
            if !cells.is_empty() {
                text += &format!("  {metric:<34} {}\n", cells.join("   "));
            }
        }
        text += "\ngoals (medians of the rounds' ratios)\n";
        for score in self.scores() {
            let name = score.name();
            let verdict = if score.is_met() { "met" } else { "NOT met" };
            let goal = score.goal.to_string();
            let bare = self.of_bare(&score).map(|ratio| format!("   bare proxy: {}", number(ratio)));
            let line = format!(
                "  {name:<52} {:>8}   {goal:<14} {verdict:<7}{}",
                number(score.value),
                bare.unwrap_or_default()
            );
            text += line.trim_end();
            text += "\n";
        }
        text
    }

    pub fn json(&self) -> Value {
        let samples: Vec<Value> = self
            .samples
            .keys()
            .map(|(metric, subject)| {
                let values: Vec<f64> = self.rounds(*metric, *subject).into_values().collect();
                json!({ "metric": metric.to_string(), "subject": subject.to_string(), "rounds": values })
            })
            .collect();
        let goals: Vec<Value> = self
            .scores()
            .iter()
            .map(|score| {
                let against = score.against.map(|against| against.to_string()).unwrap_or_default();
                json!({ "metric": score.metric.to_string(), "subject": score.goal.subject.to_string(), "against": against, "value": score.value,
                        "goal": score.goal.to_string(), "met": score.is_met(), "bare": self.of_bare(score) })
            })
            .collect();
        json!({ "samples": samples, "goals": goals })
    }
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    let is_even = values.len().is_multiple_of(2);
    Some(if is_even { f64::midpoint(*values.get(middle.checked_sub(1)?)?, upper) } else { upper })
}

/// Formats a number with three significant digits, or more if the integer part needs them.
pub fn number(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGUE: Subject = Subject::Rival(Rival::Segue);
    const HAPROXY: Subject = Subject::Rival(Rival::Haproxy);
    const NGINX: Subject = Subject::Rival(Rival::Nginx);

    #[test]
    fn each_row_has_its_own_best_proxy() {
        let mut results = Results::default();
        let direct = Subject::Rival(Rival::Direct);
        for (subject, speed, cost) in
            [(direct, 9.0, 0.1), (SEGUE, 3.0, 1.0), (HAPROXY, 1.0, 2.0), (NGINX, 2.0, 4.0)]
        {
            results.add(
                1,
                subject,
                vec![Sample(Metric::BulkGbPerS, speed), Sample(Metric::BulkCpuSPerGb, cost)],
            );
        }
        let scores: Vec<_> = results.scores().iter().map(|score| (score.against, score.value)).collect();
        assert_eq!(scores, [(Some(NGINX), 1.5), (Some(HAPROXY), 0.5)]);
    }

    #[test]
    fn the_bare_proxy_is_shown_beside_a_goal_and_is_no_rival() {
        let mut results = Results::default();
        for (subject, rate) in [(SEGUE, 3.0), (NGINX, 2.0), (Subject::Rival(Rival::Bare), 4.0)] {
            results.add(1, subject, vec![Sample(Metric::SetUpPerS, rate)]);
        }
        let goal = &results.json()["goals"][0];
        assert_eq!((goal["value"].as_f64(), goal["bare"].as_f64()), (Some(1.5), Some(2.0)));
    }

    #[test]
    fn ratios_are_paired_within_a_round() {
        let mut results = Results::default();
        // The machine slows down threefold; Segue is twice as fast in each round.
        for (round, speed) in [(1, 3.0), (2, 2.0), (3, 1.0)] {
            results.add(round, HAPROXY, vec![Sample(Metric::BulkGbPerS, speed)]);
            results.add(round, SEGUE, vec![Sample(Metric::BulkGbPerS, speed * 2.0)]);
        }
        assert_eq!(results.ratio(Metric::BulkGbPerS, SEGUE, HAPROXY), Some(2.0));
        assert_eq!(results.median(Metric::BulkGbPerS, SEGUE), Some(4.0));
        let scores = results.scores();
        assert_eq!((scores.len(), scores[0].is_met()), (1, true));
    }

    #[test]
    fn a_missed_goal_is_reported() {
        let mut results = Results::default();
        results.add(1, NGINX, vec![Sample(Metric::PingP99Us, 10.0)]);
        results.add(1, SEGUE, vec![Sample(Metric::PingP99Us, 12.0)]);
        assert!(results.table().contains("NOT met"), "{}", results.table());
        assert_eq!(results.json()["goals"][0]["met"], false);
    }

    #[test]
    fn an_even_number_of_rounds_has_a_median() {
        assert_eq!(median(vec![4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(vec![]), None);
    }
}
