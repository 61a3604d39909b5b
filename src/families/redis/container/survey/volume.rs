//! Checks that a server's volume has room for its next save, and for a conversion.

use indicatif::BinaryBytes;

use super::{Problem, ProblemKind};
use crate::originals::{HOW_TO_MAKE_ROOM, Room};

pub(super) fn check(object: &str, room: &Room, needs_conversion: bool) -> Option<Problem> {
    if let Some(shortage) = room.shortage() {
        return Some(Problem::new(ProblemKind::Space, object.to_owned(), shortage, HOW_TO_MAKE_ROOM));
    }
    (needs_conversion && room.available_bytes() < room.needed_bytes()).then(|| {
        let (needed, available) = (BinaryBytes(room.needed_bytes()), BinaryBytes(room.available_bytes()));
        let text =
            format!("converting its files needs {needed}, but only {available} are free on its volume");
        Problem::new(ProblemKind::Space, object.to_owned(), text, "enlarge the volume")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_needs_room_for_a_conversion_and_beside_kept_originals() {
        let tight = Room { free_bytes: 900, data_bytes: 800, expendable_bytes: 0, kept_bytes: 0 };
        let has_problem = |room, needs_conversion| check("pod/a", &room, needs_conversion).is_some();
        assert!(has_problem(tight, true) && !has_problem(tight, false));
        assert!(!has_problem(Room { expendable_bytes: 100, ..tight }, true));
        assert!(has_problem(Room { kept_bytes: 800, ..tight }, false));
    }
}
