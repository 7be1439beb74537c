/** A form field that edits a YAML file. */
import { useSignal } from '@preact/signals';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import type { createEditor } from './code-mirror.ts';
import type { FieldValue } from './form.tsx';

type Editor = ReturnType<typeof createEditor>;

/** The editors on the page, by file name. That of the previous page stays until its effect is cleaned up. */
export const editors = new Map<string, Editor>();

export function CodeEditor({
  label,
  name,
  value,
  hint,
}: {
  readonly label: string;
  readonly name: string;
  readonly value: FieldValue;
  readonly hint?: string;
}) {
  const host = useRef<HTMLDivElement>(null);
  const editor = useRef<Editor | null>(null);
  const field = useRef(value);
  field.current = value;
  const hasFailed = useSignal(false);
  useEffect(() => {
    let isMounted = true;
    const store = (text: string) => (field.current.value = text);
    const mount = async () => {
      const { createEditor: create } = await import('./code-mirror.ts');
      if (!isMounted || !host.current) return;
      editor.current = create(host.current, label, field.current.value, store);
      editors.set(name, editor.current);
    };
    mount().catch(() => (hasFailed.value = true));
    return () => {
      isMounted = false;
      if (editors.get(name) === editor.current) editors.delete(name);
      editor.current?.destroy();
      editor.current = null;
    };
  }, [name, label, hasFailed]);
  const text = value.value;
  useLayoutEffect(() => editor.current?.setText(text), [text]);
  return (
    <div class="field">
      <span>{label}</span>
      <div ref={host} class="code-editor" />
      {hasFailed.value ? (
        <small class="danger">The editor could not be loaded. Reload the page.</small>
      ) : null}
      {hint === undefined ? null : <small class="muted">{hint}</small>}
    </div>
  );
}
