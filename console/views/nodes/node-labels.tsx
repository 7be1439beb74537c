/** The dialog that edits the labels of a node. */
import { useSignal } from '@preact/signals';
import type { NodeView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { Confirm } from '../../components/dialog.tsx';
import { TextField } from '../../components/form.tsx';
import { labelsText, sanitise } from '../../model/format.ts';
import { labelChanges } from '../../model/node-labels.ts';

export function NodeLabels({
  node,
  onClose,
}: {
  readonly node: NodeView;
  readonly onClose: () => void;
}) {
  const text = useSignal(labelsText(node.labels).replaceAll(' ', '\n'));
  const save = async () => {
    const labels = labelChanges(node.labels, text.value);
    if (labels.length > 0) await request('POST /nodes/:id/labels', { id: node.name, labels });
  };
  return (
    <Confirm
      title={`Labels of ${sanitise(node.name)}`}
      action="Save"
      onClose={onClose}
      onConfirm={save}
    >
      <TextField
        label="Labels"
        name="labels"
        value={text}
        rows={4}
        required={false}
        hint="One NAME=VALUE per line. A task selects this node with rack=2 in its Node field."
      />
    </Confirm>
  );
}
