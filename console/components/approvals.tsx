/** The checkboxes with which the user approves the access that a deployment or a restore needs. */
import { type AccessItem, describeItem } from '../../src/domain/changes/allow.ts';
import { escapeInvisible } from '../model/format.ts';
import { Checkbox } from './form.tsx';

export function Approvals({
  items,
  allowed,
  onChange,
}: {
  readonly items: readonly AccessItem[];
  readonly allowed: readonly string[];
  readonly onChange: (allowed: readonly string[]) => void;
}) {
  return (
    <>
      {items.map(({ name, description }) => (
        <Checkbox
          key={name}
          label={`Allow ${describeItem({ name: escapeInvisible(name), description: escapeInvisible(description) })}`}
          isOn={allowed.includes(name)}
          onChange={(isOn) =>
            onChange(isOn ? [...allowed, name] : allowed.filter((it) => it !== name))
          }
        />
      ))}
    </>
  );
}
