//! Compiles repeated fields.

use super::{Bound, Compiler, VIEWS, View, parts::At};
use crate::{
    growth::can_vanish,
    model::Repeat,
    plan::{self, Back, Expr, Op, is_same, tidy},
};

impl Compiler<'_, '_> {
    /// Compiles a field that may have a `repeat` key.
    pub(super) fn repeated(&mut self, source: Option<At>, target: Option<At>) -> Vec<Op> {
        let pair = || VIEWS.into_iter().zip([source, target]).filter_map(|(view, at)| Some((view, at?)));
        let ends: Vec<&Repeat> = pair().map(|(view, at)| &self.field(view, at).repeat).collect();
        let Some((view, at)) = pair().next().filter(|_| ends.iter().any(|end| !matches!(end, Repeat::Once)))
        else {
            return self.sized(source, target);
        };
        let ops = match ends[..] {
            [one @ (Repeat::Once | Repeat::Until(_)), other]
            | [other, one @ (Repeat::Once | Repeat::Until(_))]
                if std::mem::discriminant(one) != std::mem::discriminant(other) =>
            {
                let field = self.field(view, at);
                self.error(
                    field.place,
                    format!("`{}` has another `repeat` in a type that this one is translated to", field.id),
                    "give one of the fields another name",
                );
                Vec::new()
            }
            _ if source.is_some() => self.list(at, target),
            _ => self.new_list(at),
        };
        for (view, at) in pair() {
            self.bind(view, at.frame, at.field, Bound::Other);
        }
        ops
    }

    /// Compiles a list that exists in the sender's layout.
    fn list(&mut self, source: At, target: Option<At>) -> Vec<Op> {
        let count = self.count(View::Source, source);
        let other = target.and_then(|at| self.count(View::Target, at));
        let extent = other.map(|other| self.extent(count.as_ref(), other, false));
        let mut skip = Vec::new();
        if target.is_some() && !self.is_measure {
            let is_dropping = std::mem::replace(&mut self.is_dropping, true);
            skip = tidy(self.sized(Some(source), None));
            self.is_dropping = is_dropping;
        }
        let (element, [until, last]) = self.element(Some(source), target);
        let differs = extent.as_ref().is_some_and(|extent| extent.differs);
        let back = match (extent.zip(target), last) {
            (Some((extent, at)), _) => self.back(extent, can_vanish(&element), at, true),
            (_, Some(last)) if can_vanish(&element) || until.as_ref() != Some(&last) => Back::Last(last),
            _ => Back::Free,
        };
        let is_kept = target.is_some() && back == Back::Free && until.is_none() && is_same(&element);
        match (count, &element[..]) {
            (None, _) if is_kept && element.iter().all(Op::is_opaque) => vec![Op::KeepRest],
            (Some(count), [Op::Keep(bytes)]) if is_kept => vec![Op::KeepList(count, *bytes)],
            (count, _) => {
                let is_dropped = target.is_none();
                let name = self.name(View::Source, source);
                let list = plan::Repeat { count, until, back, differs, element, skip, is_dropped, name };
                vec![Op::Repeat(Box::new(list))]
            }
        }
    }

    /// Compiles a list that exists only in the receiver's layout, generating as few elements as possible.
    fn new_list(&mut self, at: At) -> Vec<Op> {
        let field = self.field(View::Target, at);
        if let Repeat::Until(_) = field.repeat {
            let (element, [_, last]) = self.element(None, Some(at));
            if last != Some(Expr::Constant(1)) {
                self.error(
                    field.place,
                    format!(
                        "`{}` has no last element for what {} sends",
                        field.id,
                        self.release_name(View::Source)
                    ),
                    "give the field that `repeat-until` tests a `-segue-default` that ends the list",
                );
            }
            return element;
        }
        let Some(count) = self.count(View::Target, at).filter(|count| count.constant() != Some(0)) else {
            return Vec::new();
        };
        let extent = self.extent(None, count, false);
        if extent.solution.is_some() {
            return vec![Op::SetLength(
                self.back(extent, true, at, true),
                Expr::Constant(0),
                self.name(View::Target, at),
            )];
        }
        vec![Op::Repeat(Box::new(plan::Repeat {
            count: Some(extent.target),
            until: None,
            back: Back::Free,
            differs: false,
            element: self.element(None, Some(at)).0,
            skip: Vec::new(),
            is_dropped: false,
            name: self.name(View::Target, at),
        }))]
    }

    pub(super) fn count(&mut self, view: View, at: At) -> Option<Expr> {
        let Repeat::Count(count) = &self.field(view, at).repeat else { return None };
        Some(self.number(view, at.frame, count))
    }

    /// Compiles one list element. Also returns the sender's and the receiver's `repeat-until` conditions.
    fn element(&mut self, source: Option<At>, target: Option<At>) -> (Vec<Op>, [Option<Expr>; 2]) {
        // The list may be empty, so its elements own nothing for sure.
        let owned = self.lengths.owned.clone();
        self.lengths.lists += 1;
        let element = tidy(self.sized(source, target));
        let until = [(View::Source, source), (View::Target, target)].map(|(view, at)| {
            let at = at?;
            let Repeat::Until(until) = &self.field(view, at).repeat else { return None };
            self.last_element = Some(at);
            let until = self.condition(view, at.frame, until);
            self.last_element = None;
            Some(until)
        });
        self.lengths.lists -= 1;
        self.lengths.owned = owned;
        (element, until)
    }
}
