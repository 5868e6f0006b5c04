/** JSON Schema support for `defineTopic`. It is a separate entry point, so only programs that use it load it. */
export * from '@relevo/schema/json/typed';
export type { TypedSchema } from '@relevo/schema/typed-schema';
