/** The problems of a service, each with its remedy. */
import type { ServiceView } from '../../../src/client/client.ts';
import { Message } from '../../components/message.tsx';
import { sanitise } from '../../model/format.ts';

/** @param label Names the service on a page that has several. */
export function ServiceProblems({
  service,
  label,
}: {
  readonly service: ServiceView;
  readonly label?: string;
}) {
  return (
    <>
      {service.problems.map(({ message, remedy }) => (
        <p key={message} class="notice warning-edge">
          {label === undefined ? null : <b>{label}: </b>}
          {sanitise(message)}
          {remedy === null ? null : (
            <>
              <br />
              Remedy: <Message text={remedy} />
            </>
          )}
        </p>
      ))}
    </>
  );
}
