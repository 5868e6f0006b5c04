/**
 * Makes a dialog act only on the state that it showed. A dialog gets that state as props from its
 * button. Before it acts, the queries around the button are asked again, and some button must then
 * still offer a dialog with the same props. So give a dialog the facts that it relies on, and no
 * figures that keep changing. If it has a `key`, it stays open after a change and shows the new facts.
 */
import { isValidElement, type ComponentChildren } from 'preact';
import { useContext, useLayoutEffect } from 'preact/hooks';
import { sleep } from '../api/call.ts';
import type { ApiQueryState } from '../api/use-query.ts';
import { ObservableValue } from '../lib/observable-value.ts';
import { QueriesContext } from './facts.tsx';

/** A dialog as a button offers it. */
interface Offer {
  readonly label: string;
  readonly dialog: ComponentChildren;
  readonly obstacle: string | false | undefined;
  readonly queries: readonly ApiQueryState<unknown>[];
}

export const openedOffer = new ObservableValue<Offer | undefined>(undefined);
/** The offers of all buttons on the screen. */
const offers = new Set<Offer>();

export function useOffer(given: Omit<Offer, 'queries'>): Offer {
  const offer = { ...given, queries: useContext(QueriesContext) };
  useLayoutEffect(() => {
    offers.add(offer);
    return () => void offers.delete(offer);
  });
  return offer;
}

/** Throws unless what the open dialog shows is still true. */
export async function checkOpenedOffer(): Promise<void> {
  const shown = openedOffer.value;
  if (shown === undefined) return;
  await Promise.all(shown.queries.flatMap(({ reload }) => reload?.() ?? []));
  // This lets the page render the new answers.
  await sleep(0);
  const alike = [...offers].filter(({ label }) => label === shown.label);
  const same = alike.find((offer) => factsOf(offer) === factsOf(shown));
  if (same?.obstacle) throw new Error(`Nothing was changed. ${same.obstacle}`);
  if (same) return;
  const key = keyOf(shown);
  const renewed = key === undefined ? undefined : alike.find((offer) => keyOf(offer) === key);
  if (renewed && openedOffer.value === shown) openedOffer.set(renewed);
  const advice = renewed ? 'Check it again.' : 'Close it, and look at the page again.';
  throw new Error(`Nothing was changed, because this dialog was out of date. ${advice}`);
}

const keyOf = ({ dialog }: Offer): unknown =>
  isValidElement(dialog) ? (dialog.key ?? undefined) : undefined;

const factsOf = ({ dialog }: Offer): string =>
  JSON.stringify(dialog, (_, value: unknown) =>
    isValidElement(value) ? [value.key, value.props] : value,
  );
