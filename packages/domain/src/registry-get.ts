/** The port for GET requests to another schema registry. It rejects if no whole answer arrives in time. */
export type RegistryGet = (request: RegistryRequest) => Promise<RegistryAnswer>;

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
