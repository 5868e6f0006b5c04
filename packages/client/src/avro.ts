/** Avro support for `defineTopic`. It is a separate entry point, so only programs that use it load its code. */
export * from '@relevo/schema/avro/typed';
export type { TypedSchema } from '@relevo/schema/typed-schema';
