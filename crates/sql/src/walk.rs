//! The one walk over a syntax tree.
//!
//! The parser's `visit` is generic over its visitor, so each further visitor compiles thousands of functions again.
//! This one calls a hook through a pointer, and `clippy.toml` refuses all others.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Query, Select, TableFactor, VisitMut, VisitorMut};

/// A place in a walk: before or after the parts of a node.
pub(crate) enum WalkStep<'a> {
    BeforeQuery(&'a mut Query),
    AfterQuery(&'a mut Query),
    BeforeSelect(&'a mut Select),
    AfterTable(&'a mut TableFactor),
    BeforeExpression(&'a mut Expr),
    /// The walk does not enter an expression that is put in this place.
    AfterExpression(&'a mut Expr),
}

/// Calls `hook` at each step.
pub(crate) fn walk(tree: &mut impl VisitMut, mut hook: impl FnMut(WalkStep<'_>)) {
    let Ok(()) = try_walk::<Infallible>(tree, |step| {
        hook(step);
        Ok(())
    });
}

/// True if an expression of the tree, at any depth, meets the condition.
pub(crate) fn has_expression(tree: &mut impl VisitMut, condition: impl Fn(&Expr) -> bool) -> bool {
    let search = try_walk(tree, |step| match step {
        WalkStep::BeforeExpression(expression) if condition(expression) => Err(()),
        _ => Ok(()),
    });
    search.is_err()
}

/// Calls `hook` at each step, until it fails.
pub(crate) fn try_walk<E>(
    tree: &mut impl VisitMut,
    mut hook: impl FnMut(WalkStep<'_>) -> Result<(), E>,
) -> Result<(), E> {
    // The error leaves through this variable, so that the visitor does not depend on its type.
    let mut outcome = Ok(());
    let mut visitor = HookVisitor(&mut |step| {
        outcome = hook(step);
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    #[expect(clippy::disallowed_methods, reason = "this is the one walk")]
    let _ = tree.visit(&mut visitor);
    outcome
}

struct HookVisitor<'a>(&'a mut dyn FnMut(WalkStep<'_>) -> ControlFlow<()>);

impl VisitorMut for HookVisitor<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.0(WalkStep::BeforeQuery(query))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.0(WalkStep::AfterQuery(query))
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.0(WalkStep::BeforeSelect(select))
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        self.0(WalkStep::AfterTable(table))
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        self.0(WalkStep::BeforeExpression(expression))
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        self.0(WalkStep::AfterExpression(expression))
    }
}
