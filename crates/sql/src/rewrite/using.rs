//! Turns `JOIN … USING` and `NATURAL JOIN` into `ON`. DataFusion takes the common column from either side, also from
//! one without a row, and `*` does not put it first.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, TableFactor,
    TableWithJoins, VisitMut, With,
};

use super::names::item_name;
use super::{folded, name_columns, own_query, select_all_from, subquery_of, template};
use crate::error::unsupported;
use crate::output::COLUMN_MARK;
use crate::planner::Planner;
use crate::walk::{WalkStep, try_walk, walk};

/// The names in `USING`, each with the value that it stands for.
type CommonColumns = Vec<(Ident, Expr)>;

/// The state of the walk over a statement.
struct JoinRewriter<'a> {
    planner: &'a Planner,
    /// The `WITH` of each query around the current place, as far as it is rewritten.
    scopes: Vec<Option<With>>,
}

/// A table in a chain of joins.
struct JoinedTable {
    name: Ident,
    table: TableFactor,
    /// The columns that a join has made common.
    merged: Vec<Ident>,
}

pub(crate) fn join_on_columns(statement: &mut Statement, planner: &Planner) -> Result<()> {
    JoinRewriter { planner, scopes: Vec::new() }.rewrite_all(statement)
}

impl JoinRewriter<'_> {
    fn rewrite_all(&mut self, tree: &mut impl VisitMut) -> Result<()> {
        try_walk(tree, |step| match step {
            WalkStep::BeforeQuery(query) => self.enter(query),
            WalkStep::AfterQuery(query) => {
                query.with = self.scopes.pop().flatten();
                Ok(())
            }
            WalkStep::BeforeSelect(select) => self.rewrite(select).map(drop),
            _ => Ok(()),
        })
    }

    fn enter(&mut self, Query { with, body, order_by, .. }: &mut Query) -> Result<()> {
        let tables = with.as_mut().map(|with| std::mem::take(&mut with.cte_tables));
        self.scopes.push(with.take());
        for mut table in tables.into_iter().flatten() {
            self.rewrite_all(&mut *table.query)?;
            if let Some(Some(with)) = self.scopes.last_mut() {
                with.cte_tables.push(table);
            }
        }
        let SetExpr::Select(select) = &mut **body else { return Ok(()) };
        let common = self.rewrite(select)?;
        let Some(OrderByKind::Expressions(keys)) = order_by.as_mut().map(|order| &mut order.kind) else {
            return Ok(());
        };
        let is_selected = |name: &Ident| select.projection.iter().any(|item| item_name(item) == Some(folded(name)));
        for key in keys.iter_mut().filter(|key| !matches!(&key.expr, Expr::Identifier(name) if is_selected(name))) {
            replace_names(key, &common);
        }
        Ok(())
    }

    fn rewrite(&mut self, select: &mut Select) -> Result<CommonColumns> {
        let by_name = Vec::from_iter(select.from.iter_mut().flat_map(joins_by_name));
        if by_name.is_empty() {
            return Ok(Vec::new());
        }
        let (mut from, mut common, mut all) = (select.from.clone(), Vec::new(), Vec::new());
        if from.iter_mut().try_for_each(|tables| self.convert(tables, &mut common, &mut all)).is_none() {
            // DataFusion's own join has the right values in the columns of its left side.
            let has_star = select.projection.iter().any(|item| item_name(item).is_none());
            if has_star || by_name.iter().any(|[_, keeps_right]| *keeps_right) {
                return Err(unsupported("NATURAL or USING is not supported with these tables: use ON"));
            }
            return Ok(Vec::new());
        }
        let mut projection = Vec::new();
        for mut item in std::mem::take(&mut select.projection) {
            if let SelectItem::UnnamedExpr(expr @ (Expr::Identifier(_) | Expr::Cast { .. })) = &item
                && let Some((alias, _)) = common.iter().find(|(name, _)| item_name(&item) == Some(folded(name)))
            {
                item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: alias.clone() };
            }
            replace_names(&mut item, &common);
            projection.extend(if matches!(&item, SelectItem::Wildcard(_)) && item.to_string() == "*" {
                all.clone()
            } else {
                vec![item]
            });
        }
        select.from.clear();
        replace_names(select, &common);
        (select.from, select.projection) = (from, projection);
        Ok(common)
    }

    /// Adds the common columns of some joins, and what `*` stands for. Returns `None` if a table has no name, or if its
    /// columns are needed and cannot be found.
    fn convert(
        &mut self,
        from: &mut TableWithJoins,
        all_common: &mut CommonColumns,
        all: &mut Vec<SelectItem>,
    ) -> Option<()> {
        while let TableFactor::NestedJoin { table_with_joins: inner, alias: None } = from.relation.clone() {
            from.relation = inner.relation;
            from.joins.splice(0..0, inner.joins);
        }
        let (mut tables, mut common) = (vec![JoinedTable::of(&from.relation)?], CommonColumns::new());
        for join in &mut from.joins {
            let (right, (on, sides)) = (JoinedTable::of(&join.relation)?, parts_of(&mut join.join_operator)?);
            let keys = match on {
                JoinConstraint::Using(names) => {
                    names.iter().map(|name| name.0.last()?.as_ident().cloned()).collect::<Option<_>>()?
                }
                JoinConstraint::Natural => {
                    let mut left = Vec::from_iter(common.iter().map(|(name, _)| folded(name)));
                    for table in &tables {
                        left.extend(self.columns_of(table)?);
                    }
                    let right = self.columns_of(&right)?;
                    *on = JoinConstraint::On(template("true", &[]).ok()?);
                    left.into_iter()
                        .filter(|name| right.contains(name))
                        .map(|name| Ident::with_quote('"', name))
                        .collect()
                }
                _ => Vec::new(),
            };
            replace_names(on, &common);
            let (mut condition, mut merged) = (None, Vec::new());
            for key in &keys {
                let column = |table: &JoinedTable| Expr::CompoundIdentifier(vec![table.name.clone(), key.clone()]);
                let left = match common.iter().position(|(name, _)| folded(name) == folded(key)) {
                    Some(place) => common.remove(place).1,
                    None => {
                        let place = self.table_with(&tables, key)?;
                        tables[place].merged.push(key.clone());
                        column(&tables[place])
                    }
                };
                let values = [left, column(&right), condition.take().unwrap_or(template("true", &[]).ok()?)];
                condition = Some(template("$1 = $2 AND $3", &values).ok()?);
                let value = if sides[1] { if sides[0] { "coalesce($1, $2)" } else { "$2" } } else { "$1" };
                merged.push((key.clone(), template(value, &values).ok()?));
            }
            *on = condition.map_or(on.clone(), JoinConstraint::On);
            common.splice(0..0, merged);
            tables.push(JoinedTable { merged: keys, ..right });
        }
        all.extend(common.iter().cloned().map(|(alias, expr)| SelectItem::ExprWithAlias { expr, alias }));
        for JoinedTable { name, merged, .. } in tables {
            let merged = Vec::from_iter(merged.iter().map(Ident::to_string)).join(", ");
            let without = if merged.is_empty() { merged } else { format!("EXCLUDE ({merged})") };
            all.push(own_query(&format!("SELECT {name}.* {without}")).ok()?.body.as_select()?.projection[0].clone());
        }
        all_common.append(&mut common);
        Some(())
    }

    /// Returns the place of the one table that has a column.
    fn table_with(&mut self, tables: &[JoinedTable], column: &Ident) -> Option<usize> {
        let mut places = Vec::new();
        for (place, table) in tables.iter().enumerate() {
            if tables.len() == 1 || self.columns_of(table)?.contains(&folded(column)) {
                places.push(place);
            }
        }
        if let [only] = places[..] { Some(only) } else { None }
    }

    /// Returns the columns of a table that are not common ones, by planning it alone. That fails if it needs others.
    fn columns_of(&mut self, joined: &JoinedTable) -> Option<Vec<String>> {
        let mut table = joined.table.clone();
        self.rewrite_all(&mut table).ok()?;
        let all_of = |table: TableFactor| {
            let mut select = select_all_from(&[]).ok()?;
            select.from[0].relation = table;
            Some(Box::new(Query { body: Box::new(SetExpr::Select(select)), ..*own_query("SELECT 1").ok()? }))
        };
        let mut query = all_of(table)?;
        for with in self.scopes.iter().rev().flatten().filter(|with| !with.cte_tables.is_empty()) {
            query.with = Some(with.clone());
            query = all_of(subquery_of(SetExpr::Query(query), Some("columns")).ok()?)?;
        }
        let mut statement = Statement::Query(query);
        name_columns(&mut statement, self.planner.catalog.is_postgres);
        let plan = self.planner.plan_query(statement);
        // The types that clients have declared for parameters are not known yet.
        self.planner.resolver.parameters.lock().clear();
        let schema = std::sync::Arc::clone(plan.ok()?.schema());
        let names = schema.fields().iter().filter_map(|field| field.name().split(COLUMN_MARK).next());
        Some(names.filter(|name| joined.merged.iter().all(|key| folded(key) != *name)).map(str::to_owned).collect())
    }
}

impl JoinedTable {
    fn of(table: &TableFactor) -> Option<Self> {
        let name = match table {
            TableFactor::Table { alias: Some(alias), .. }
            | TableFactor::Derived { alias: Some(alias), .. }
            | TableFactor::UNNEST { alias: Some(alias), .. } => &alias.name,
            TableFactor::Table { name, .. } => name.0.last()?.as_ident()?,
            _ => return None,
        };
        Some(Self { name: name.clone(), table: table.clone(), merged: Vec::new() })
    }
}

/// Returns the sides that each join by names keeps, also inside parentheses.
fn joins_by_name(from: &mut TableWithJoins) -> Vec<[bool; 2]> {
    let joins = from.joins.iter_mut().filter_map(|join| parts_of(&mut join.join_operator));
    let by_name = joins.filter(|(on, _)| matches!(on, JoinConstraint::Using(_) | JoinConstraint::Natural));
    let mut found = Vec::from_iter(by_name.map(|(_, sides)| sides));
    for table in from.joins.iter_mut().map(|join| &mut join.relation).chain([&mut from.relation]) {
        if let TableFactor::NestedJoin { table_with_joins, .. } = table {
            found.extend(joins_by_name(table_with_joins));
        }
    }
    found
}

/// Returns the condition of a join, and whether it keeps the unmatched rows of its left and of its right side.
fn parts_of(join: &mut JoinOperator) -> Option<(&mut JoinConstraint, [bool; 2])> {
    match join {
        JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => Some((on, [false, false])),
        JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => Some((on, [true, false])),
        JoinOperator::Right(on) | JoinOperator::RightOuter(on) => Some((on, [false, true])),
        JoinOperator::FullOuter(on) => Some((on, [true, true])),
        _ => None,
    }
}

/// Leaves subqueries alone, whose names are their own.
fn replace_names(tree: &mut impl VisitMut, common: &CommonColumns) {
    let mut depth = 0;
    walk(tree, |step| match step {
        WalkStep::BeforeQuery(_) => depth += 1,
        WalkStep::AfterQuery(_) => depth -= 1,
        WalkStep::AfterExpression(expression) if depth == 0 => {
            let is_named = |name: &Ident| matches!(&*expression, Expr::Identifier(own) if folded(own) == folded(name));
            if let Some((_, value)) = common.iter().find(|(name, _)| is_named(name)) {
                *expression = value.clone();
            }
        }
        _ => {}
    });
}
