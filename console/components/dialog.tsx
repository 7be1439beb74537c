/** Modal dialogs, confirmation prompts, and the buttons that open them. */
import { useSignal } from '@preact/signals';
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { Form, TextField } from './form.tsx';

/** A modal dialog. The browser traps the focus in it and closes it on Escape. */
export function Dialog({
  title,
  done,
  isWide = false,
  onClose,
  children,
}: {
  readonly title: string;
  /** Label of the close button. Omit it if the content has its own buttons. */
  readonly done?: string;
  /** Keeps the width constant, for a dialog with several steps. */
  readonly isWide?: boolean;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}) {
  const element = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    const previousFocus = document.activeElement;
    element.current?.showModal();
    // Restore the focus manually: the browser does not when an open dialog is removed from the DOM.
    return () => {
      if (previousFocus instanceof HTMLElement) previousFocus.focus();
    };
  }, []);
  return (
    <dialog ref={element} class={isWide ? 'steps' : ''} aria-label={title} onClose={onClose}>
      <h2>{title}</h2>
      {children}
      {done === undefined ? null : (
        <form method="dialog" class="buttons">
          <button class="primary">{done}</button>
        </form>
      )}
    </dialog>
  );
}

interface ConfirmProps {
  readonly title: string;
  /** Label of the confirm button; a verb. */
  readonly action: string;
  /** Label of the cancel button. */
  readonly cancel?: string;
  /** If set, the user must type this name to confirm. */
  readonly name?: string;
  /** Disables the confirm button. */
  readonly isLocked?: boolean;
  readonly children: ComponentChildren;
  readonly onConfirm: () => Promise<unknown>;
}

/**
 * A confirmation dialog. It shows the error if the action fails. Set `name` for irreversible
 * actions.
 */
export function Confirm({
  title,
  action,
  cancel = 'Cancel',
  name,
  isLocked = false,
  children,
  onConfirm,
  onClose,
}: ConfirmProps & { readonly onClose: () => void }) {
  const typed = useSignal('');
  return (
    <Dialog title={title} onClose={onClose}>
      <Form
        action={action}
        cancel={cancel}
        isDangerous={name !== undefined}
        isLocked={isLocked || (name !== undefined && typed.value !== name)}
        onCancel={onClose}
        onSubmit={() => onConfirm().then(onClose)}
      >
        {children}
        {name === undefined ? null : (
          <TextField
            label={
              <>
                Type <code>{name}</code> to confirm
              </>
            }
            value={typed}
          />
        )}
      </Form>
    </Dialog>
  );
}

interface DialogButtonProps {
  readonly label: ComponentChildren;
  readonly class?: string;
  /** Called whenever the dialog closes, even if it was cancelled. */
  readonly onClosed?: () => void;
}

/**
 * A button that opens a dialog. The dialog's content is captured at the click, so that "Cancel
 * task" cannot turn into "Delete task" under the pointer when the task ends.
 */
export function DialogButton({
  label,
  class: className = '',
  onClosed,
  children,
}: DialogButtonProps & { readonly children: (close: () => void) => JSX.Element }) {
  const opened = useSignal<{ readonly draw: typeof children } | null>(null);
  const close = () => {
    opened.value = null;
    onClosed?.();
  };
  return (
    <>
      <button type="button" class={className} onClick={() => (opened.value = { draw: children })}>
        {label}
      </button>
      {opened.value?.draw(close)}
    </>
  );
}

/** A button that asks for confirmation before it acts. */
export function ConfirmButton({
  label,
  class: className = '',
  onClosed,
  ...confirmProps
}: DialogButtonProps & ConfirmProps) {
  return (
    <DialogButton label={label} class={className} {...(onClosed && { onClosed })}>
      {(onClose) => <Confirm {...confirmProps} onClose={onClose} />}
    </DialogButton>
  );
}

/** A remove button that requires the user to type the resource's name. */
export function RemoveButton({
  name,
  remove,
  children,
}: {
  readonly name: string;
  readonly remove: () => Promise<unknown>;
  readonly children: ComponentChildren;
}) {
  return (
    <ConfirmButton
      label="Remove…"
      class="dangerous"
      title={`Remove ${name}?`}
      action="Remove"
      name={name}
      onConfirm={remove}
    >
      {children}
    </ConfirmButton>
  );
}
