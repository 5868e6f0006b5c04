/** The dialogs in which users make changes. They are rendered outside the page, so a data refresh keeps them open. */
import type { Right } from '@relevo/base/rights';
import type { VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { describeRight, useClusterName, useHasRight } from '../api/rights.ts';
import { refreshQueries } from '../api/use-query.ts';
import { plural } from '../lib/format.ts';
import { usePath } from '../lib/router.ts';
import { ObservableValue, useObservableValue } from '../lib/observable-value.ts';
import { useDoubleSubmitGuard } from '../lib/use-repeat-guard.ts';
import { escapeHiddenCharacters } from '../lib/visible.ts';
import { checkOpenedOffer, openedOffer, useOffer } from './dialog-offers.ts';
import { Field, formFieldsOf, useSubmit, type FormFields } from './fields.tsx';
import type { ChildrenProps } from './props.ts';
import { Notice, withCodeSpans } from './states.tsx';

const TOAST_MS = 6_000;
const toast = new ObservableValue('');
const warned = new ObservableValue<DialogOutcome | undefined>(undefined);

export interface DialogOutcome {
  readonly done: string;
  readonly warnings: readonly string[] | undefined;
}

export function Overlays(): VNode {
  const message = useObservableValue(toast);
  const outcome = useObservableValue(warned);
  useLayoutEffect(() => () => openedOffer.set(undefined), [usePath().join('/')]);
  useEffect(() => {
    const timer = setTimeout(() => toast.set(''), TOAST_MS);
    return () => clearTimeout(timer);
  }, [message]);
  return (
    <>
      {useObservableValue(openedOffer)?.dialog}
      {outcome && <Warnings {...outcome} />}
      <div role="status">{message && <p class="toast">{message}</p>}</div>
    </>
  );
}

/** Shows the warnings of a change. Unlike a toast, it stays until it is closed, even on another page. */
function Warnings({ done, warnings = [] }: DialogOutcome): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} aria-labelledby="warnings-title" onClose={() => warned.set(undefined)}>
      <form class="stack">
        <Heading id="warnings-title">Done, with {plural(warnings.length, 'warning')}</Heading>
        <p>{done}</p>
        {warnings.map((warning) => (
          <Notice key={warning} tone="warning">
            {withCodeSpans(warning)}
          </Notice>
        ))}
        <div class="actions">
          <button type="button" class="primary" onClick={() => dialog.current?.close()}>
            Close
          </button>
        </div>
      </form>
    </dialog>
  );
}

function Heading({ id, children }: ChildrenProps & { id: string }): VNode {
  return (
    <hgroup id={id}>
      <h2>{children}</h2>
      <p class="muted">
        Cluster <b>{useClusterName()}</b>
      </p>
    </hgroup>
  );
}

interface ActionProps extends ChildrenProps {
  readonly label: string;
  readonly kind?: 'primary' | 'danger';
  /** The user needs at least one of these rights, or the button is disabled. */
  readonly rights: readonly Right[];
  /** Why the action is not possible now. It disables the button and becomes its tooltip. */
  readonly obstacle?: string | false;
}

/** A button that opens its child, which is a dialog. The child acts only while its props are true: see dialog-offers.ts. */
export function DialogButton({ label, kind, rights, obstacle, children }: ActionProps): VNode {
  const may = useHasRight(...rights).data;
  const why = may === false ? `You need ${rights.map(describeRight).join(' or ')}.` : obstacle;
  const offer = useOffer({ label, dialog: children, obstacle });
  return (
    <button
      type="button"
      class={kind}
      disabled={!may || Boolean(why)}
      title={why ? escapeHiddenCharacters(why) : undefined}
      onClick={() => openedOffer.set(offer)}
    >
      {label}
    </button>
  );
}

interface DialogProps extends ChildrenProps {
  readonly title: string;
  readonly verb: string;
  /** For a destructive change: the name that the user must type. */
  readonly confirm?: string | undefined;
  /** Makes the change, and resolves to a message about it. If that is undefined, the dialog stays open for its next step. */
  readonly run: (fields: FormFields) => Promise<string | DialogOutcome | undefined>;
  readonly onEdit?: (fields: FormFields) => void;
  /** For a dialog that relies on nothing that the page shows, or that checks its facts itself. */
  readonly isIndependent?: boolean;
}

export function Dialog({
  title,
  verb,
  confirm,
  run,
  onEdit,
  isIndependent,
  children,
}: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [typed, setTyped] = useState('');
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const [step, setStep] = useState(0);
  const guard = useDoubleSubmitGuard(step);
  useLayoutEffect(() => setTyped(''), [confirm, step]);
  // Each step takes the focus off the button, so that the key that began it does not also end it.
  useLayoutEffect(() => dialog.current?.querySelector<HTMLElement>('.preview')?.focus(), [step]);
  const close = (): void => {
    if (dialog.current === null) return;
    dialog.current.close();
    openedOffer.set(undefined);
  };
  const { onSubmit, isBusy, error } = useSubmit(async (fields) => {
    if (!isIndependent) await checkOpenedOffer();
    const done = await run(fields);
    if (done === undefined) return setStep(step + 1);
    close();
    if (typeof done === 'string') toast.set(done);
    else if (done.warnings) warned.set(done);
    else toast.set(done.done);
    refreshQueries();
  });
  // Inputs are disabled during a submit, and so lose the focus. Restore it after an error.
  useLayoutEffect(() => {
    if (!error) return;
    dialog.current?.querySelector('input')?.focus();
    // A part of the change may have been made.
    refreshQueries();
  }, [error]);
  const isConfirmed =
    confirm === undefined || (typed !== '' && asShown(typed) === asShown(confirm));
  return (
    <dialog
      ref={dialog}
      aria-labelledby="dialog-title"
      onClose={close}
      onCancel={(event) => isBusy && event.preventDefault()}
      {...guard}
    >
      <form
        class="stack"
        onSubmit={onSubmit}
        onInput={(event) => setTyped(formFieldsOf(event.currentTarget)('confirm'))}
      >
        <Heading id="dialog-title">{title}</Heading>
        <fieldset
          class="stack"
          disabled={isBusy}
          onInput={({ currentTarget: { form } }) => form && onEdit?.(formFieldsOf(form))}
        >
          {children}
        </fieldset>
        {confirm !== undefined && (
          <Field key={step} name="confirm" label={`Type "${confirm}" to confirm`} />
        )}
        {error && <Notice tone="bad">{error}</Notice>}
        <div class="actions">
          <button type="button" disabled={isBusy} onClick={close}>
            Cancel
          </button>
          <button
            class={confirm === undefined ? 'primary' : 'primary danger'}
            disabled={!isConfirmed}
            aria-busy={isBusy}
          >
            {verb}
          </button>
        </div>
      </form>
    </dialog>
  );
}

interface PreviewProps<Plan> extends Omit<DialogProps, 'run' | 'onEdit' | 'isIndependent'> {
  readonly preview: (fields: FormFields) => Promise<Plan>;
  readonly show: (plan: Plan) => VNode;
  /**
   * Carries out this plan and no other, and resolves to a message about it. If the plan no longer
   * fits the cluster, it changes nothing and resolves to undefined.
   */
  readonly execute: (plan: Plan, fields: FormFields) => Promise<string | undefined>;
}

/** A dialog that previews a change before it makes it. Editing a field discards the preview. */
export function PreviewDialog<Plan>({
  title,
  verb,
  confirm,
  preview,
  show,
  execute,
  children,
}: PreviewProps<Plan>): VNode {
  const [shown, setShown] = useState<{ plan: Plan; isRenewed: boolean } | undefined>(undefined);
  const step = async (fields: FormFields): Promise<string | undefined> => {
    const done = shown && (await execute(shown.plan, fields));
    if (done === undefined)
      setShown({ plan: await preview(fields), isRenewed: shown !== undefined });
    return done;
  };
  return (
    <Dialog
      title={title}
      verb={shown ? verb : 'Preview'}
      confirm={shown && confirm}
      run={step}
      isIndependent
      onEdit={() => setShown(undefined)}
    >
      {children}
      {shown && (
        <div class="preview stack" tabIndex={-1}>
          {shown.isRenewed && (
            <Notice tone="warning">
              Nothing was changed, because the preview was out of date. Check this new one.
            </Notice>
          )}
          {show(shown.plan)}
        </div>
      )}
    </Dialog>
  );
}

/** Normalizes a name to how it is displayed, so that one with hidden characters can be typed to confirm. */
const asShown = (name: string): string => escapeHiddenCharacters(name).replace(/\s+/g, ' ').trim();
