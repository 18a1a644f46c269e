//! Finds the map and the database that a name means, for a caller that has a role on it.

use std::sync::Arc;

use meridian_client::{Database, Map};
use meridian_env::Context;
use meridian_types::{Access, Code, DATABASE_NAMES, Failure, database_name_is_valid, split_policy};

use super::{Authorizer, RequestContext};
use crate::clip::clip;
use crate::lookup::database_in;

impl Authorizer {
    /// Returns the map at hand. Right after the start, waits for the first one.
    async fn map(&self, context: &Context) -> Result<Arc<Map>, Failure> {
        let map = self.cluster.map();
        if map.version > 0 { Ok(map) } else { self.cluster.map_at(context, 1).await }
    }

    /// Returns a map that has the database of a name, or else the newest map. So it has each database whose creation
    /// was acknowledged before this call. Refuses a caller that has none of these roles on it.
    pub(crate) async fn map_with(
        &self,
        context: &RequestContext,
        name: &str,
        any_of: &[Access],
    ) -> Result<Arc<Map>, Failure> {
        let (database, _) = split_policy(name);
        if !database_name_is_valid(database) {
            let text = format!("invalid database name {:?}: use {DATABASE_NAMES}", clip(database, 80));
            return Err(Failure::new(Code::BadRequest, text));
        }
        let map = self.map(context).await?;
        if map.policies().find(name).is_err() {
            return self.newest_map(context, name, any_of).await;
        }
        self.authorize(&context.caller, any_of, &map, name)?;
        Ok(map)
    }

    /// Returns the newest map, or one within the request's bound. Refuses a caller that has none of these roles on the
    /// database of a name, even if the catalogue does not answer.
    pub(crate) async fn newest_map(
        &self,
        context: &RequestContext,
        name: &str,
        any_of: &[Access],
    ) -> Result<Arc<Map>, Failure> {
        let newest = context.cluster.refresh(context).await;
        self.authorize(&context.caller, any_of, &newest.clone().unwrap_or_else(|_| self.cluster.map()), name)?;
        newest
    }

    /// Returns the stored database that a name means by the newest map: the default policy may just have changed.
    pub(crate) async fn newest_database(
        &self,
        context: &RequestContext,
        name: &str,
        any_of: &[Access],
    ) -> Result<(Arc<Map>, Arc<Database>), Failure> {
        database_in(&*self.map_with(context, name, any_of).await?, name)?;
        let map = self.newest_map(context, name, any_of).await?;
        let database = database_in(&map, name)?;
        Ok((map, database))
    }
}
