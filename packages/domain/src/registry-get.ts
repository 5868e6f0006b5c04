/** Sends an HTTP GET to an external schema registry. Rejects if the full response does not arrive in time. */
export type SchemaRegistryHttpGet = (request: RegistryRequest) => Promise<RegistryAnswer>;

export interface RegistryRequest {
  readonly origin: string;
  readonly path: string;
  readonly authorization?: string | undefined;
  /** `ca`, `cert` and `key` are PEM text. */
  readonly ca?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly skipsHostCheck?: boolean | undefined;
}

export interface RegistryAnswer {
  readonly status: number;
  readonly location: string | undefined;
  readonly text: string;
}
