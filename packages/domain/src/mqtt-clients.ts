/** What operators see of MQTT clients. Times are in ms since 1970. */

export interface MqttClient {
  readonly clientId: string;
  readonly user: string;
  /** `offline` means disconnected with a stored session. `ended` means that the session is gone too. */
  readonly state: 'connected' | 'offline' | 'ended';
  /** `broker`, `address`, `version` and `connectedMs` describe the client's latest connection. */
  readonly broker: number;
  readonly address: string;
  readonly version: string;
  readonly connectedMs: number;
  readonly expirySeconds: number;
  readonly lastLeft?: { readonly atMs: number; readonly reason: string } | undefined;
}

export interface MqttClientList {
  /** One page of clients, sorted by client id. */
  readonly clients: readonly MqttClient[];
  /** The number of clients that match the search, including those on other pages. */
  readonly total: number;
  readonly connected: number;
}

export interface MqttClientQuery {
  /** List only the clients whose client id or user name contains this text. */
  readonly search: string;
  /** For paging: list only the client ids that sort after this one. */
  readonly after: string;
  readonly limit: number;
}

export interface MqttClientDetails extends MqttClient {
  readonly subscriptions: readonly { readonly filter: string; readonly qos: number }[];
  /** The MQTT topic of the client's last will message, if it has one. */
  readonly will?: string | undefined;
  /** The number of messages that were sent to the client and are not acknowledged yet. */
  readonly inFlight: number;
  readonly positions: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly offset: number;
    /**
     * The number of records from `offset` to the log end, including those that the client's
     * subscriptions do not match. Undefined if the partition's leader did not answer.
     */
    readonly lag?: number | undefined;
  }[];
  /** How many records retention deleted before this session read them. Not all may have matched its subscriptions. */
  readonly missedRecords: number;
}

/** Clients in one page of a list. */
export const MQTT_CLIENTS_PER_PAGE_DEFAULT = 100;
export const MQTT_CLIENTS_PER_PAGE_MAX = 1_000;

/** Describes where a client connects from. An entry without an address stands for a shared subscription. */
export const clientOriginText = ({ address, version }: MqttClient): string =>
  address === '' ? 'as a shared subscription' : `from ${address}, with MQTT ${version}`;

/** Sums a client's lag over its partitions. Returns undefined if the lag of any partition is unknown. */
export const totalMqttClientLag = ({
  positions,
}: Pick<MqttClientDetails, 'positions'>): number | undefined =>
  positions.some(({ lag }) => lag === undefined)
    ? undefined
    : positions.reduce((sum, { lag = 0 }) => sum + lag, 0);
