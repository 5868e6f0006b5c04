/** What the programs `serializers.*` are told. */

export interface Site {
  /** One port serves all protocols. */
  readonly address: string;
  readonly url: string;
  /** The folder with protoc's output for `shop/`. */
  readonly generated: string;
  readonly login?: {
    readonly username: string;
    readonly password: string;
    readonly caFile: string;
  };
}

export interface Exchange {
  readonly topic: string;
  readonly subject: string;
  /** The body of a registration. */
  readonly schema: {
    readonly schemaType: string;
    readonly schema: string;
    readonly references: readonly object[];
  };
  /** The full name of the Protobuf message. */
  readonly message: string;
  /** How a writer gets its id. Only Confluent's JavaScript can infer a schema from a value. */
  readonly finds: 'register' | 'lookUp' | 'latest' | 'infer';
  /** Further settings of Python's serializer. */
  readonly config?: object;
  /** The context that Python's client has in its URL. */
  readonly context?: string;
  readonly inHeader?: boolean;
  readonly strategy?: 'RECORD' | 'TOPIC_RECORD';
}
