/** The form field that names a node. */
import { useEffect, useId } from 'preact/hooks';
import { type FieldValue, TextField } from '../../components/form.tsx';
import { useNodesNamed } from './node-list.ts';

/** Suggests the nodes' names, and is filled in if the cluster has only one node. */
export function NodeField({ value }: { readonly value: FieldValue }) {
  const listId = useId();
  const found = useNodesNamed(value.value);
  const only = found?.totals.nodes === 1 ? found.nodes[0]?.name : undefined;
  useEffect(() => {
    if (only !== undefined && value.value === '') value.value = only;
  }, [only]);
  return (
    <>
      <TextField label="Node" name="node" value={value} list={listId} />
      <datalist id={listId}>
        {found?.nodes.map(({ id, name }) => (
          <option key={id} value={name} />
        ))}
      </datalist>
    </>
  );
}
