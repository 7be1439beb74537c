/** The form component and its input fields. */

import { type Signal, useSignal } from '@preact/signals';
import { CircleX, X } from 'lucide-preact';
import { type ComponentChildren, createContext, type JSX } from 'preact';
import { useContext, useEffect, useId, useRef } from 'preact/hooks';
import { preparation, toApiError } from '../api/api.ts';
import { useAction } from '../api/use-action.ts';
import { adviceInForm, textAtField } from '../model/form-errors.ts';
import { sanitise, size } from '../model/format.ts';
import { ErrorMessage } from './feedback.tsx';
import { Message } from './message.tsx';

/** A validation error for the named field. */
interface FieldError {
  readonly name: string;
  readonly text: string;
}
const FieldErrorContext = createContext<FieldError | null>(null);

/**
 * A form that prevents double submission and keeps its input after an error. A field error is shown
 * next to the field, which receives the focus. Other errors are shown above the buttons.
 */
export function Form({
  action,
  cancel,
  isDangerous = false,
  isLocked = false,
  children,
  onSubmit,
  onCancel,
}: {
  /** Label of the submit button; a verb. */
  readonly action: string;
  /** Label of the cancel button. */
  readonly cancel: string;
  readonly isDangerous?: boolean;
  /** Disables submission. */
  readonly isLocked?: boolean;
  readonly children: ComponentChildren;
  /**
   * Submits the form. On success it must close the form or show a result, because the form shows no
   * confirmation.
   */
  readonly onSubmit: () => Promise<unknown>;
  readonly onCancel: () => void;
}) {
  const { place: formRef, wrong: fieldError, isBusy, error, send } = useSubmit(onSubmit);
  return (
    <form
      ref={formRef}
      noValidate
      onSubmit={(event) => {
        event.preventDefault();
        if (!isLocked) void send();
      }}
      onInput={() => {
        fieldError.value = null;
      }}
      onKeyDown={(event) => {
        if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return;
        event.preventDefault();
        event.currentTarget.requestSubmit();
      }}
    >
      <FieldErrorContext.Provider value={fieldError.value}>{children}</FieldErrorContext.Provider>
      <ErrorMessage error={error} />
      {isBusy && preparation.value !== null ? (
        <p class="muted" role="status">
          {preparation.value}
        </p>
      ) : null}
      <div class="buttons">
        <button type="button" onClick={onCancel}>
          {cancel}
        </button>
        <button
          type="submit"
          class={isDangerous ? 'dangerous' : 'primary'}
          disabled={isBusy || isLocked}
        >
          {isBusy ? 'Working…' : action}
        </button>
      </div>
    </form>
  );
}

/** Validates and submits a form, and maps errors to its fields. */
function useSubmit(onSubmit: () => Promise<unknown>) {
  const formRef = useRef<HTMLFormElement>(null);
  const fieldError = useSignal<FieldError | null>(null);
  const { isBusy, error, run } = useAction();
  useEffect(() => {
    // A code editor loads later, and a field below it must not get the focus in its place.
    const first = formRef.current?.querySelector<HTMLElement>(
      'input, select, textarea, .code-editor',
    );
    first?.focus({ preventScroll: true });
  }, []);
  // The buttons of a long form can be on the screen while its end is not.
  useEffect(() => {
    formRef.current?.querySelector(':scope > [role="alert"]')?.scrollIntoView({ block: 'center' });
  }, [error]);
  const show = (control: Control, text: string) => {
    fieldError.value = { name: control.name, text };
    const section = control.closest('details');
    if (section !== null) section.open = true;
    control.focus();
  };
  const send = () =>
    run(async () => {
      const controls = controlsOf(formRef.current);
      const invalid = controls.find(({ validity }) => !validity.valid);
      if (invalid !== undefined) return show(invalid, problemOf(invalid));
      try {
        await onSubmit();
      } catch (thrown) {
        const apiError = toApiError(thrown);
        const labels = new Map(controls.map((it) => [it.name, labelOf(it)]));
        // The innermost name is the most precise, as in `gateway/auth/users`.
        const name = apiError.field.findLast((part) => labels.has(part));
        const target = controls.find((it) => it.name === name);
        if (target === undefined)
          throw apiError.withSuggestion(adviceInForm(apiError.suggestion, labels));
        show(target, textAtField(apiError, labels));
      }
    });
  return { place: formRef, wrong: fieldError, isBusy, error, send };
}

type Control = HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement;

function labelOf(control: Control): string {
  return control.closest('label')?.querySelector('span')?.textContent ?? control.name;
}

/** The browser's own message for a pattern does not name the expected value. */
function problemOf(control: Control): string {
  const kind = control.validity.patternMismatch && control.dataset.numeric;
  if (!kind) return control.validationMessage;
  return kind === 'whole' ? 'enter a whole number, such as 2' : 'enter a number, such as 1.5';
}

/** Returns the form's controls in document order. */
function controlsOf(form: HTMLFormElement | null): readonly Control[] {
  return [...(form?.querySelectorAll<Control>('input, select, textarea') ?? [])];
}

/** A control with its label, hint and validation error. */
export function Field({
  label,
  name,
  hint,
  class: className = '',
  children,
}: {
  readonly label: ComponentChildren;
  /**
   * The API's name for the field, used to match validation errors. If omitted, no API error
   * matches.
   */
  readonly name?: string | undefined;
  readonly hint?: string | undefined;
  readonly class?: string;
  /** Renders the control with the given attributes. */
  readonly children: (control: {
    readonly name: string;
    readonly 'aria-invalid': boolean;
  }) => JSX.Element;
}) {
  const fallbackName = useId();
  const fieldError = useContext(FieldErrorContext);
  const control = {
    name: name ?? fallbackName,
    'aria-invalid': fieldError?.name === (name ?? fallbackName),
  };
  return (
    <label class={`field ${className}`}>
      <span>{label}</span>
      {children(control)}
      <FieldErrorText name={control.name} />
      {hint === undefined ? null : <small class="muted">{hint}</small>}
    </label>
  );
}

function FieldErrorText({ name }: { readonly name: string | undefined }) {
  const fieldError = useContext(FieldErrorContext);
  if (fieldError === null || fieldError.name !== name) return null;
  return (
    <small class="danger" role="alert">
      <CircleX aria-hidden="true" /> <Message text={fieldError.text} />
    </small>
  );
}

/** A writable field value: a signal, or one property of a signal (see `bindField`). */
export interface FieldValue<Text extends string = string> {
  value: Text;
}

/** Binds a field to one property of an object-valued signal. */
export function bindField<Key extends string, State extends Readonly<Record<Key, string>>>(
  state: Signal<State>,
  key: Key,
): FieldValue {
  return {
    get value() {
      return state.value[key];
    },
    set value(text) {
      state.value = { ...state.value, [key]: text };
    },
  };
}

const numberPatterns = { whole: '[0-9]+', decimal: '[0-9]*[.]?[0-9]+' };

/** A text input or text area. */
export function TextField({
  label,
  value,
  hint,
  name,
  class: className = '',
  rows,
  list,
  numeric,
  ...input
}: {
  readonly label: ComponentChildren;
  readonly value: FieldValue;
  readonly hint?: string | undefined;
  /** The API's name for the field. */
  readonly name?: string;
  readonly class?: string;
  /** If set, renders a text area with this many rows. */
  readonly rows?: number;
  readonly placeholder?: string;
  readonly list?: string | undefined;
  readonly type?: 'password';
  /** Defaults to true. */
  readonly required?: boolean;
  /** Accepts only a number of this kind, which is not negative. */
  readonly numeric?: keyof typeof numberPatterns;
  readonly autocomplete?: string;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly onPaste?: (event: ClipboardEvent) => void;
}) {
  const baseProps = {
    required: true,
    spellcheck: false,
    autocomplete: 'off',
    autocapitalize: 'none' as const,
    ...input,
    ...(numeric && {
      inputMode: 'decimal' as const,
      pattern: numberPatterns[numeric],
      'data-numeric': numeric,
    }),
    value: value.value,
    onInput: ({ currentTarget }: { readonly currentTarget: FieldValue }) => {
      value.value = currentTarget.value;
    },
  };
  return (
    <Field label={label} name={name} hint={hint} class={className}>
      {(control) => {
        const inputProps = { ...baseProps, ...control };
        if (rows !== undefined) return <textarea {...inputProps} rows={rows} />;
        if (list !== undefined) return <input {...inputProps} type="text" list={list} />;
        return <input {...inputProps} />;
      }}
    </Field>
  );
}

/** A drop-down list. */
export function SelectField<Value extends string>({
  label,
  name,
  prompt,
  value,
  options,
}: {
  readonly label: string;
  /** The API's name for the field. */
  readonly name?: string;
  /** The text of the empty value, which the user must replace with an option. */
  readonly prompt?: string;
  readonly value: FieldValue<Value>;
  readonly options: readonly (readonly [value: Value, text: ComponentChildren])[];
}) {
  return (
    <Field label={label} name={name}>
      {(control) => (
        <select
          {...control}
          required={prompt !== undefined}
          value={value.value}
          onChange={(event) => {
            const selected = options.find(([option]) => option === event.currentTarget.value);
            if (selected !== undefined) value.value = selected[0];
          }}
        >
          {prompt !== undefined && (
            <option value="" disabled>
              {prompt}
            </option>
          )}
          {options.map(([option, text]) => (
            <option key={option} value={option}>
              {text}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

/** A checkbox with a label. */
export function Checkbox({
  label,
  name,
  isOn,
  onChange,
}: {
  readonly label: ComponentChildren;
  /** The API's name for the field. */
  readonly name?: string | undefined;
  readonly isOn: boolean;
  readonly onChange: (isOn: boolean) => void;
}) {
  return (
    <label class="check">
      <input
        type="checkbox"
        name={name}
        checked={isOn}
        onChange={(event) => onChange(event.currentTarget.checked)}
      />{' '}
      <span>{label}</span>
      <FieldErrorText name={name} />
    </label>
  );
}

/** A selected file, as a list item with a button that removes it. */
export function FileLine({
  name,
  bytes,
  onRemove,
}: {
  readonly name: string;
  readonly bytes: number;
  readonly onRemove: () => void;
}) {
  return (
    <li>
      {sanitise(name)} <span class="muted">{size(bytes)}</span>{' '}
      <button
        type="button"
        class="small"
        aria-label={`Remove ${sanitise(name)}`}
        onClick={onRemove}
      >
        <X aria-hidden="true" />
      </button>
    </li>
  );
}
