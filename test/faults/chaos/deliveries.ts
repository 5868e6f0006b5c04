/**
 * What workers do with jobs. The value of a job is `ID FAILURES ENDING`: workers release its first FAILURES attempts, and then
 * `accept` or `reject` it. Each worker writes these lines to its events file:
 *
 *     accept|release|reject ID ATTEMPT START_MS END_MS     before it sends the acknowledgement
 *     confirmed|refused N                                  the answer for its delivery N, counted from 0
 */

export interface Delivery {
  readonly id: number;
  readonly attempt: number;
  readonly action: string;
  /** On the clock that all processes of a machine share. */
  readonly startMs: number;
  readonly endMs: number;
  /** `unknown`: the worker or the broker died before the answer arrived. */
  outcome: 'confirmed' | 'refused' | 'unknown';
}

export function deliveriesOf(events: string): Delivery[] {
  const deliveries: Delivery[] = [];
  // The last line of a killed process may be cut.
  for (const line of events.split('\n').slice(0, -1)) {
    const [word = '', ...numbers] = line.split(' ');
    const [first = NaN, attempt = NaN, startMs = NaN, endMs = NaN] = numbers.map(Number);
    if (word === 'confirmed' || word === 'refused') {
      const answered = deliveries[first];
      if (answered === undefined) throw new Error(`the event "${line}" has no delivery`);
      answered.outcome = word;
    } else {
      deliveries.push({ id: first, attempt, action: word, startMs, endMs, outcome: 'unknown' });
    }
  }
  return deliveries;
}
