- name: callers-prove-nothing
  why: Cluster services answer callers that have not authenticated.
  mistakes: [37]
  edits:
    - file: node/src/security/peer-auth-routes.ts
      right: |-
        if (!this.#options.required()) return;
      wrong: |-
        return;
  caughtBy: { scenario: forging-outsider, seed: 2 }
  says: an outsider's call was not rejected \(plain

- name: any-proof-is-taken
  why: A proof of cluster membership is not checked against the secret.
  edits:
    - file: node/src/security/handshake.ts
      right: |-
        let proved = false;
      wrong: |-
        let proved = true;
  caughtBy: { scenario: forging-outsider, seed: 3 }
  says: an outsider's call was not rejected \((otherSecret|madeUp)

- name: nonces-come-again
  why: A listener does not use a new nonce for each stream.
  edits:
    - file: node/src/security/peer-auth-routes.ts
      right: |-
        listenerNonce: this.#deps.random.bytes(PEER_HANDSHAKE_NONCE_BYTES),
      wrong: |-
        listenerNonce: new Uint8Array(PEER_HANDSHAKE_NONCE_BYTES),
  caughtBy: { scenario: forging-outsider, seed: 2 }
  says: an outsider's call was not rejected \(replayed

- name: late-grant-applied
  why: A delayed copy of a change of rights is applied again, after later changes.
  edits:
    - file: controller/src/cluster/security-commands.ts
      right: |-
        if (image.appliedChanges.includes(id)) return { records: [], atomic: true, response: {} };
      wrong: ''
    - file: node/src/lifecycle/admin-client.ts
      right: |-
        if (arrival === undefined || about.length === 0)
      wrong: |-
        if (true)
  caughtBy: { scenario: swarm, profile: security, seed: 15 }
  says: 'A1:'

- name: lease-proves-rights
  why: A broker trusts its users and rules while it has a lease, though it gets no metadata.
  edits:
    - file: services/src/security/revocable-auth-session-tracker.ts
      right: |-
        const [{ status }] = await Promise.allSettled([freshness.untilCurrent()]);
      wrong: |-
        const [{ status }] = await Promise.allSettled([
          freshness.isCurrent ? Promise.resolve() : freshness.untilCurrent(),
        ]);
  caughtBy: { scenario: swarm, profile: security, seed: 84 }
  says: 'A1:'

- name: old-password-lingers
  why: The sessions of a changed password end only at the next sweep.
  edits:
    - file: services/src/security/create-security.ts
      right: |-
        before.credentials !== now.credentials || before.endedSessions
      wrong: |-
        before.endedSessions
  caughtBy: { scenario: swarm, profile: security, seed: 1 }
  says: 'A1:'

- name: revocation-answered-early
  why: A change of rights succeeds before the live brokers have it.
  edits:
    - file: node/src/controller/admin-security.ts
      right: |-
        if (behind === undefined) return { index };
      wrong: |-
        return { index };
  caughtBy: { scenario: swarm, profile: security, seed: 1 }
  says: 'A2:'
