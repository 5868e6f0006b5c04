/** Protobuf for `defineTopic`. It is an entry point of its own, so that other programs do not load its code. */
export * from '@relevo/schema/protobuf/typed';
export type { TypedSchema } from '@relevo/schema/typed-schema';
