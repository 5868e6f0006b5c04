/** Brokers work with schemas on their event loop, so every input has a limit. */

/** The text of one schema. */
export const SCHEMA_BYTES_MAX: number = 1024 * 1024;
/** A schema together with all that it refers to, directly or not. */
export const SOURCE_BYTES_MAX: number = 2 * 1024 * 1024;
export const IMPORTS_MAX = 500;
/** The nesting of types in a schema, and of values in a payload. */
export const DEPTH_MAX = 200;
/** A key or value that a broker checks, decodes or encodes. */
export const PAYLOAD_BYTES_MAX: number = 8 * 1024 * 1024;
