/** Identifies the client and the group member that sent a request to the group coordinator. */
export interface GroupClientIdentity {
  readonly clientId: string;
  readonly host: string;
}

/** The group membership that a request claims. The member id is empty if the caller is not a member. */
export interface ClaimedMembership {
  readonly group: string;
  readonly memberId: string;
  /** Member epoch, or generation of a classic group; -1 if not a member. */
  readonly memberEpoch: number;
  /** The id of a static member. Only classic groups use it. */
  readonly instanceId: string | undefined;
}
