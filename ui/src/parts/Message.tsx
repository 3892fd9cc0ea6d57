import { Alert } from "@patternfly/react-core";

/** An operator's message. The command at its end is selected by one click. */
export function Message({ text }: { text: string | null | undefined }) {
  const [, words, command] = text?.match(/^(.*(?:[Rr]un|with): )((?:kubectl|pgctl|tsrctl) .*)$/s) ?? [];
  if (!text) return null;
  return (
    <span className="message">
      {words ?? text}
      {command && <code>{command}</code>}
    </span>
  );
}

/** The error of a request. */
export function Failure({ error }: { error: Error | null }) {
  return (
    error && <Alert isInline role="alert" component="p" variant="danger" title={<Message text={error.message} />} />
  );
}
