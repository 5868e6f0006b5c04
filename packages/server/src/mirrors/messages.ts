/** The service takes the messages of `mirrors.proto` as they are, because only gRPC manages mirrors. */
export type * from '@relevo/rpc/gen/client/mirrors';
