import { Alert } from "@patternfly/react-core";
import { createContext, useContext } from "react";

/** A dialog gives the answer, and no command to run. The pages keep the commands that the operators propose. */
export const ShowsCommands = createContext(true);

const PROGRAM = /(^|[ `])(kubectl|pgctl|tsrctl)( |$)/;

/** Without the command at its end, and without the sentences after the first that are about one. */
function withoutCommands(line: string) {
  const words = line
    .replace(/([Rr]un: (?:kubectl|pgctl|tsrctl)) .*$/s, "$1")
    .replace(/ ?Run: (kubectl|pgctl|tsrctl)$/, "");
  return words
    .split(/(?<=\.) (?=[A-Z])/)
    .filter((sentence, index) => index === 0 || !PROGRAM.test(sentence))
    .join(" ");
}

/** An operator's message, with one problem on each line. */
export function Message({ text }: { text: string | null | undefined }) {
  const all = (text ?? "").split("\n");
  const lines = [...new Set(useContext(ShowsCommands) ? all : all.map(withoutCommands))].filter(Boolean);
  if (lines.length <= 1) return lines[0] ? <Line text={lines[0]} /> : null;
  return lines.map((line) => (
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
