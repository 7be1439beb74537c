/** Converts between the container fields of the task form and `spec.container`. */
import type { ContainerOptions } from '../../src/domain/runtimes/container-options.ts';

/** The form's raw values. The lists are separated by spaces. */
export interface ContainerForm {
  readonly user: string;
  readonly hostname: string;
  readonly capAdd: string;
  readonly capDrop: string;
  readonly isReadOnly: boolean;
  readonly hasInit: boolean;
}

/** Returns the form's values, and the settings that the form does not expose. */
export function containerFormOf(options: ContainerOptions = {}): [ContainerForm, ContainerOptions] {
  const {
    user = '',
    hostname = '',
    cap_add = [],
    cap_drop = [],
    read_only,
    init,
    ...rest
  } = options;
  const lists = { capAdd: cap_add.join(' '), capDrop: cap_drop.join(' ') };
  return [
    { user, hostname, ...lists, isReadOnly: read_only ?? false, hasInit: init ?? false },
    rest,
  ];
}

/** Returns undefined if no setting is set. The controller validates the values. */
export function containerOptionsOf(form: ContainerForm, rest: ContainerOptions = {}) {
  const user = form.user.trim();
  const hostname = form.hostname.trim();
  const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);
  const added = words(form.capAdd);
  const dropped = words(form.capDrop);
  const options: ContainerOptions = {
    ...rest,
    ...(user !== '' && { user }),
    ...(hostname !== '' && { hostname }),
    ...(added.length > 0 && { cap_add: added }),
    ...(dropped.length > 0 && { cap_drop: dropped }),
    ...(form.isReadOnly && { read_only: true }),
    ...(form.hasInit && { init: true }),
  };
  return Object.keys(options).length > 0 ? options : undefined;
}
