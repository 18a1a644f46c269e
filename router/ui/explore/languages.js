// The query languages, and the interface behind which each keeps its syntax, its requests and its answers.

import * as flux from "./flux.js";
import * as influxql from "./influxql.js";
import * as promql from "./promql.js";
import * as sql from "./sql.js";

/** @import { ResultDecoder } from "./result.js" */
/** @import { Substitution } from "./syntax.js" */
/** @import { TimeRange } from "./time.js" */

/**
 * A field or, with the type `tag`, a tag. `database` may name a retention policy, as in `plant/year`.
 * @typedef {{database: string, measurement: string, name: string, type: string}} SchemaColumn
 */

/**
 * @typedef {object} QueryRequest
 * @property {string} path
 * @property {URLSearchParams | Blob} body
 * @property {ResultDecoder} decoder
 * @property {Substitution} substitution
 * @property {boolean} usesRange
 * @property {boolean} usesStep
 * @property {{statements: string[], path: string}} [change] Statements that run only if they are sent to this path.
 */

/**
 * @typedef {object} QueryLanguage
 * @property {string} TITLE
 * @property {RegExp} TOKENS
 * @property {Record<"variable" | "keyword" | "function", string[]>} WORDS
 * @property {(name: string, kind: string) => string} quote Writes a name of a kind such as `tag` or `value`.
 * @property {(column: SchemaColumn, groupBy?: string) => string} columnQuery
 * @property {(text: string, database: string, range: TimeRange, view?: string) => QueryRequest} prepare
 */

/** @type {Record<string, QueryLanguage>} */
export const LANGUAGES = { sql, influxql, flux, promql };
