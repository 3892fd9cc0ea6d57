import { Alert } from "@patternfly/react-core";

/** An operator's message, with one problem on each line. */
export function Message({ text }: { text: string | null | undefined }) {
  if (!text?.includes("\n")) return text ? <Line text={text} /> : null;
  return [...new Set(text.split("\n"))].map((line) => (
    <span key={line} className="line">
      <Line text={line} />
    </span>
  ));
}

/** The command at its end is selected by one click. */
function Line({ text }: { text: string }) {
  const [, words, command] = text.match(/^(.*(?:[Rr]un|with): )((?:kubectl|pgctl|tsrctl) .*)$/s) ?? [];
  return (
    <span className="message">
      {words ?? text}
      {command && <code>{command}</code>}
    </span>
  );
}

export function Sentences({ of }: { of: string[] }) {
  return [...new Set(of)].map((text) => (
    <p key={text}>
      <Message text={text} />
    </p>
  ));
}

/** The error of a request. */
export function Failure({ error }: { error: Error | null }) {
  return (
    error && <Alert isInline role="alert" component="p" variant="danger" title={<Message text={error.message} />} />
  );
}
