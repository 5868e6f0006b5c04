/** Size and depth limits for schemas and payloads, so that processing them cannot block a broker's event loop. */

/** The maximum size of one schema's text. */
export const SCHEMA_BYTES_MAX: number = 1024 * 1024;
/** The maximum size of a schema together with all that it refers to, directly or not. */
export const SCHEMA_WITH_IMPORTS_BYTES_MAX: number = 2 * 1024 * 1024;
export const SCHEMA_IMPORTS_MAX = 500;
/** The maximum nesting of types in a schema, and of values in a payload. */
export const SCHEMA_NESTING_DEPTH_MAX = 200;
/** The maximum size of a key or value that a broker checks, decodes or encodes. */
export const SCHEMA_PAYLOAD_BYTES_MAX: number = 8 * 1024 * 1024;
