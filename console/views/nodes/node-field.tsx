/** The form field that names a node. */
import { useEffect, useId } from 'preact/hooks';
import { type FieldValue, TextField } from '../../components/form.tsx';
import { useNodesNamed } from './node-list.ts';

/** Suggests the nodes' names. If it is required, it is filled in when the cluster has only one node. */
export function NodeField({
  value,
  label = 'Node',
  name: field = 'node',
  hint,
  required = true,
}: {
  readonly value: FieldValue;
  readonly label?: string;
  /** The API's name for the field. */
  readonly name?: string;
  readonly hint?: string;
  readonly required?: boolean;
}) {
  const listId = useId();
  const found = useNodesNamed(value.value);
  const only = required && found?.totals.nodes === 1 ? found.nodes[0]?.name : undefined;
  useEffect(() => {
    if (only === undefined || value.value !== '') return;
    value.value = only;
    // A user who is about to type the name must replace this text instead of appending to it.
    const input = document.activeElement;
    if (!(input instanceof HTMLInputElement) || input.list?.id !== listId) return;
    input.value = only;
    input.select();
  }, [only]);
  return (
    <>
      <TextField
        label={label}
        name={field}
        value={value}
        hint={hint}
        required={required}
        list={listId}
      />
      <datalist id={listId}>
        {found?.nodes.map(({ id, name }) => (
          <option key={id} value={name} />
        ))}
      </datalist>
    </>
  );
}
