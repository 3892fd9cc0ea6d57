import { Alert } from "@patternfly/react-core";

/** A sentence of an operator. The command at its end is selected by one click. */
export function Message({ text }: { text: string | null | undefined }) {
  const [, words, command] = text?.match(/^(.*with: )((?:kubectl|pgctl|tsrctl) .*)$/s) ?? [];
  if (!text) return null;
  return (
    <span className="message">
      {words ?? text}
      {command && <code>{command}</code>}
    </span>
  );
}

/** Why a request was not done. */
export function Failure({ error }: { error: Error | null }) {
  return (
    error && <Alert isInline role="alert" component="p" variant="danger" title={<Message text={error.message} />} />
  );
}
