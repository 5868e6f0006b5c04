import { useMemo } from 'preact/hooks';

interface Guard {
  readonly onInput: () => void;
  readonly onKeyDown: (event: KeyboardEvent) => void;
  readonly onClick: (event: MouseEvent) => void;
}

/**
 * Returns the event handlers of a dialog that keep a repeated key or click from submitting its
 * form. They ignore a held Enter, the second click of a double click, and Enter in a field if
 * nothing was entered during this `step` of the dialog.
 */
export const useDoubleSubmitGuard = (step: number): Guard =>
  useMemo((): Guard => {
    let isEdited = false;
    return {
      onInput: () => void (isEdited = true),
      onKeyDown(event) {
        if (event.key !== 'Enter' || isOn(event, 'textarea')) return;
        if (event.repeat || (!isEdited && isOn(event, 'input, select'))) event.preventDefault();
      },
      onClick(event) {
        if (event.detail > 1 && isOn(event, 'button')) event.preventDefault();
      },
    };
  }, [step]);

const isOn = ({ target }: Event, selector: string): boolean =>
  target instanceof Element && target.matches(selector);
