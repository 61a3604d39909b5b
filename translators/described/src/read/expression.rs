//! Parser for Kaitai Struct expressions.

use crate::read::diagnostic::Place;

/// Maximum nesting depth of parentheses and operators.
const DEPTH_MAX: usize = 64;

/// An expression or subexpression, with its source location.
#[derive(Clone, Debug)]
pub struct Expression {
    pub place: Place,
    pub term: Term,
}

#[derive(Clone, Debug)]
pub enum Term {
    Number(i128),
    Bool(bool),
    Text(String),
    /// A dotted path, such as `_root.release`.
    Path(Vec<String>),
    /// An enum value, such as `kinds::write`.
    EnumValue(Vec<String>),
    /// A property access on an expression that isn't a plain path, such as `kinds::write.to_i`.
    Property(Box<Expression>, String),
    Unary(Unary, Box<Expression>),
    Binary(Operator, Box<Expression>, Box<Expression>),
    /// `condition ? first : second`.
    Choice(Box<[Expression; 3]>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unary {
    Not,
    Negate,
    Invert,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    BitOr,
    BitXor,
    BitAnd,
    ShiftLeft,
    ShiftRight,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Operator {
    pub fn symbol(self) -> &'static str {
        let found = LEVELS.iter().flat_map(|level| level.iter()).find(|(_, operator)| *operator == self);
        found.map_or("", |(symbol, _)| symbol)
    }
}

/// Binary operators from lowest to highest precedence. `not` binds between `and` and the comparisons.
const LEVELS: [&[(&str, Operator)]; 9] = [
    &[("or", Operator::Or)],
    &[("and", Operator::And)],
    &[
        ("==", Operator::Equal),
        ("!=", Operator::Unequal),
        ("<=", Operator::LessOrEqual),
        (">=", Operator::GreaterOrEqual),
        ("<", Operator::Less),
        (">", Operator::Greater),
    ],
    &[("|", Operator::BitOr)],
    &[("^", Operator::BitXor)],
    &[("&", Operator::BitAnd)],
    &[("<<", Operator::ShiftLeft), (">>", Operator::ShiftRight)],
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[("*", Operator::Multiply), ("/", Operator::Divide), ("%", Operator::Remainder)],
];
/// The level of the comparisons in [`LEVELS`].
const COMPARISONS: usize = 2;

/// A syntax error in an expression, with its source location.
#[derive(Debug)]
pub struct ExpressionError {
    pub place: Place,
    pub message: String,
}

/// Parses an expression. `place` is the source location of its first character.
pub fn parse(text: &str, place: Place) -> Result<Expression, ExpressionError> {
    let tokens = tokens(text, place)?;
    let mut parser = Parser { tokens, next: 0, depth: 0, end: column(place, text.chars().count()) };
    let expression = parser.choice()?;
    match parser.tokens.get(parser.next) {
        None => Ok(expression),
        Some((place, token)) => {
            Err(ExpressionError { place: *place, message: format!("{} is not expected here", token.text()) })
        }
    }
}

fn column(place: Place, characters: usize) -> Place {
    Place { column: place.column + characters, ..place }
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Number(i128),
    Text(String),
    Name(String),
    Symbol(&'static str),
}

impl Token {
    fn text(&self) -> String {
        match self {
            Self::Number(number) => format!("`{number}`"),
            Self::Text(text) => format!("the text \"{text}\""),
            Self::Name(name) => format!("`{name}`"),
            Self::Symbol(symbol) => format!("`{symbol}`"),
        }
    }
}

/// Punctuation tokens, longest first so that the tokenizer finds the longest match.
const SYMBOLS: [&str; 25] = [
    "::", "==", "!=", "<=", ">=", "<<", ">>", "<", ">", "|", "^", "&", "+", "-", "*", "/", "%", "~", "(",
    ")", "?", ":", ".", "[", "]",
];

fn tokens(text: &str, place: Place) -> Result<Vec<(Place, Token)>, ExpressionError> {
    let mut found = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start();
        let Some(first) = rest.chars().next() else { return Ok(found) };
        let at = column(place, text.chars().count() - rest.chars().count());
        let error = |message: String| ExpressionError { place: at, message };
        let word_length = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let (token, length) = if first.is_ascii_digit() {
            let word = &rest[..word_length];
            let number =
                number(word).ok_or_else(|| error(format!("`{word}` is no number that is supported")))?;
            (Token::Number(number), word_length)
        } else if word_length > 0 {
            (Token::Name(rest[..word_length].to_owned()), word_length)
        } else if first == '"' || first == '\'' {
            let inner = &rest[1..];
            let end = inner.find(first).ok_or_else(|| error("the text has no end".to_owned()))?;
            if first == '"' && inner[..end].contains('\\') {
                return Err(error("texts with `\\` are not supported in expressions".to_owned()));
            }
            (Token::Text(inner[..end].to_owned()), end + 2)
        } else if let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
            (Token::Symbol(symbol), symbol.len())
        } else {
            return Err(error(format!("`{first}` is no part of an expression")));
        };
        found.push((at, token));
        rest = &rest[length..];
    }
}

/// Parses an integer literal in Kaitai or YAML syntax (`16`, `0x10`, `0b1_0000`, `0o20`), with an optional minus sign.
pub fn number(text: &str) -> Option<i128> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text),
    };
    let lower = digits.to_ascii_lowercase().replace('_', "");
    let prefixes = [("0x", 16), ("0b", 2), ("0o", 8)];
    let found = prefixes.iter().find_map(|(prefix, radix)| Some((lower.strip_prefix(prefix)?, *radix)));
    let (digits, radix) = found.unwrap_or((&lower, 10));
    if !digits.starts_with(|c: char| c.is_digit(radix)) {
        return None;
    }
    // No field is wider than 64 bits.
    let value = u64::from_str_radix(digits, radix).ok()?;
    Some(sign * i128::from(value))
}

struct Parser {
    tokens: Vec<(Place, Token)>,
    next: usize,
    depth: usize,
    end: Place,
}

impl Parser {
    fn place(&self) -> Place {
        self.tokens.get(self.next).map_or(self.end, |(place, _)| *place)
    }

    fn error<T>(&self, message: impl Into<String>) -> Result<T, ExpressionError> {
        Err(ExpressionError { place: self.place(), message: message.into() })
    }

    fn take_symbol(&mut self, symbol: &str) -> bool {
        let is_next =
            matches!(self.tokens.get(self.next), Some((_, Token::Symbol(found))) if *found == symbol);
        self.next += usize::from(is_next);
        is_next
    }

    fn take_word(&mut self, word: &str) -> bool {
        let is_next = matches!(self.tokens.get(self.next), Some((_, Token::Name(found))) if found == word);
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, symbol: &str) -> Result<(), ExpressionError> {
        if self.take_symbol(symbol) { Ok(()) } else { self.error(format!("`{symbol}` is missing here")) }
    }

    fn take_name(&mut self) -> Result<String, ExpressionError> {
        match self.tokens.get(self.next) {
            Some((_, Token::Name(name))) => {
                let name = name.clone();
                self.next += 1;
                Ok(name)
            }
            _ => self.error("a name is missing here"),
        }
    }

    fn choice(&mut self) -> Result<Expression, ExpressionError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return self.error(format!("the expression is nested deeper than {DEPTH_MAX} levels"));
        }
        let place = self.place();
        let condition = self.level(0)?;
        let expression = if self.take_symbol("?") {
            let first = self.choice()?;
            self.expect(":")?;
            let second = self.choice()?;
            Expression { place, term: Term::Choice(Box::new([condition, first, second])) }
        } else {
            condition
        };
        self.depth -= 1;
        Ok(expression)
    }

    fn level(&mut self, level: usize) -> Result<Expression, ExpressionError> {
        let place = self.place();
        if level == COMPARISONS && self.take_word("not") {
            self.depth += 1;
            if self.depth > DEPTH_MAX {
                return self.error(format!("the expression is nested deeper than {DEPTH_MAX} levels"));
            }
            let inner = Box::new(self.level(level)?);
            self.depth -= 1;
            return Ok(Expression { place, term: Term::Unary(Unary::Not, inner) });
        }
        let Some(operators) = LEVELS.get(level) else { return self.unary() };
        let mut left = self.level(level + 1)?;
        loop {
            let found =
                operators.iter().find(|(symbol, _)| self.take_symbol(symbol) || self.take_word(symbol));
            let Some((_, operator)) = found else { return Ok(left) };
            let right = self.level(level + 1)?;
            left = Expression { place, term: Term::Binary(*operator, Box::new(left), Box::new(right)) };
        }
    }

    fn unary(&mut self) -> Result<Expression, ExpressionError> {
        let place = self.place();
        let operator = if self.take_symbol("-") {
            Unary::Negate
        } else if self.take_symbol("~") {
            Unary::Invert
        } else {
            return self.postfix();
        };
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return self.error(format!("the expression is nested deeper than {DEPTH_MAX} levels"));
        }
        let inner = Box::new(self.unary()?);
        self.depth -= 1;
        Ok(Expression { place, term: Term::Unary(operator, inner) })
    }

    fn postfix(&mut self) -> Result<Expression, ExpressionError> {
        let place = self.place();
        let mut term = self.primary()?;
        while self.take_symbol(".") {
            let name = self.take_name()?;
            term = match term {
                Term::Path(mut names) => {
                    names.push(name);
                    Term::Path(names)
                }
                other => Term::Property(Box::new(Expression { place, term: other }), name),
            };
        }
        if matches!(self.tokens.get(self.next), Some((_, Token::Symbol("[" | "(")))) {
            return self.error("elements of lists and calls are not supported");
        }
        Ok(Expression { place, term })
    }

    fn primary(&mut self) -> Result<Term, ExpressionError> {
        let Some((_, token)) = self.tokens.get(self.next).cloned() else {
            return self.error("the expression ends too early");
        };
        match token {
            Token::Number(number) => {
                self.next += 1;
                Ok(Term::Number(number))
            }
            Token::Text(text) => {
                self.next += 1;
                Ok(Term::Text(text))
            }
            Token::Symbol("(") => {
                self.next += 1;
                let inner = self.choice()?;
                self.expect(")")?;
                Ok(inner.term)
            }
            Token::Name(name) => {
                self.next += 1;
                match &*name {
                    "true" => return Ok(Term::Bool(true)),
                    "false" => return Ok(Term::Bool(false)),
                    _ => {}
                }
                let mut names = vec![name];
                while self.take_symbol("::") {
                    names.push(self.take_name()?);
                }
                Ok(if names.len() > 1 { Term::EnumValue(names) } else { Term::Path(names) })
            }
            token @ Token::Symbol(_) => self.error(format!("{} is not expected here", token.text())),
        }
    }
}

impl Expression {
    /// Calls `visit` with each path in the expression.
    pub fn visit_paths(&self, visit: &mut impl FnMut(&[String])) {
        match &self.term {
            Term::Path(names) => visit(names),
            Term::Property(inner, _) | Term::Unary(_, inner) => inner.visit_paths(visit),
            Term::Binary(_, left, right) => {
                left.visit_paths(visit);
                right.visit_paths(visit);
            }
            Term::Choice(parts) => parts.iter().for_each(|part| part.visit_paths(visit)),
            Term::Number(_) | Term::Bool(_) | Term::Text(_) | Term::EnumValue(_) => {}
        }
    }

    /// Returns whether the expression uses `_io.eof`.
    pub fn tests_end(&self) -> bool {
        let mut found = false;
        self.visit_paths(&mut |names| found |= names == ["_io", "eof"]);
        found
    }
}
