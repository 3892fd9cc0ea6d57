// Form controls with their labels.

import {
  Checkbox,
  FormGroup,
  FormHelperText,
  FormSelect,
  FormSelectOption,
  HelperText,
  HelperTextItem,
  Radio,
  TextInput,
  type TextInputProps,
} from "@patternfly/react-core";
import { createContext, useContext, useEffect, useId } from "react";

/** Why a request is refused, and the field of the request that is at fault, if one is. */
export interface Blocker {
  message: string;
  field?: string | null;
}

/** Whether a blocker is about this field, or about a part of it such as `namespaces[0]`. */
export const isAbout = ({ field }: Blocker, name: string) =>
  !!field && (field === name || field.startsWith(`${name}.`) || field.startsWith(`${name}[`));

/** A form's blockers. A control registers its name and label, so the form knows which blockers it has to show itself. */
export const FormBlockers = createContext<{
  blockers: Blocker[];
  register: (name: string, label: string) => () => void;
}>({
  blockers: [],
  register: () => () => {},
});

/** What the form's blockers report about a field. The caller has to show it. With a label, the form only points to it. */
export function useProblem(name: string | undefined, label?: string) {
  const { blockers, register } = useContext(FormBlockers);
  useEffect(() => (name && label ? register(name, label) : undefined), [register, name, label]);
  const own = name ? blockers.filter((blocker) => isAbout(blocker, name)) : [];
  return [...new Set(own.map(({ message }) => message))].join(" ") || undefined;
}

/** The problem of a control, or else its help. */
export function Note({ id, problem, help }: { id: string; problem?: string; help?: string }) {
  if (!problem && !help) return null;
  return (
    <FormHelperText>
      <HelperText id={`${id}-help`}>
        <HelperTextItem variant={problem ? "error" : "default"}>{problem ?? help}</HelperTextItem>
      </HelperText>
    </FormHelperText>
  );
}

interface Control<T> {
  label: string;
  /** The field of the request that it sets. Blockers that name it are shown beside the control. */
  name?: string;
  value: T;
  onChange: (value: T) => void;
}

export function Field({
  label,
  name,
  help,
  problem: ownProblem,
  onChange,
  ...input
}: Control<string> & { help?: string; problem?: string } & Pick<
    TextInputProps,
    "type" | "placeholder" | "min" | "max"
  >) {
  const [id, reported] = [useId(), useProblem(name, label)];
  const problem = ownProblem ?? reported;
  return (
    <FormGroup label={label} fieldId={id}>
      <TextInput
        id={id}
        autoComplete="off"
        autoCapitalize="off"
        spellCheck={false}
        validated={problem ? "error" : "default"}
        aria-describedby={(problem ?? help) && `${id}-help`}
        onChange={(_, text) => onChange(text)}
        {...input}
      />
      <Note id={id} problem={problem} help={help} />
    </FormGroup>
  );
}

/** `options` has a label for each value. */
export function Select({ label, name, value, options, onChange }: Control<string> & { options: [string, string][] }) {
  const [id, problem] = [useId(), useProblem(name, label)];
  return (
    <FormGroup label={label} fieldId={id}>
      <FormSelect
        id={id}
        validated={problem ? "error" : "default"}
        aria-describedby={problem && `${id}-help`}
        value={value}
        onChange={(_, picked) => onChange(picked)}
      >
        {options.map(([option, text]) => (
          <FormSelectOption key={option} value={option} label={text} />
        ))}
      </FormSelect>
      <Note id={id} problem={problem} />
    </FormGroup>
  );
}

/** `options` has a label and a description for each value. */
export function Choice<T extends string>({
  label,
  name,
  value,
  options,
  onChange,
}: Control<T> & { options: Record<T, [string, string]> }) {
  const [id, problem] = [useId(), useProblem(name, label)];
  return (
    <FormGroup label={label} fieldId={id} role="radiogroup" className="choice">
      {(Object.keys(options) as T[]).map((option) => (
        <Radio
          key={option}
          id={id + option}
          name={id}
          label={options[option][0]}
          description={options[option][1]}
          isChecked={option === value}
          onChange={() => onChange(option)}
        />
      ))}
      <Note id={id} problem={problem} />
    </FormGroup>
  );
}

export function Tick({
  label,
  name,
  help,
  value,
  onChange,
  isDisabled,
}: Control<boolean> & { help?: string; isDisabled?: boolean }) {
  // A blocker that a checkbox removes is no typing error, so the form shows it too.
  const [id, problem] = [useId(), useProblem(name)];
  return (
    <Checkbox
      id={id}
      body={problem && <Note id={id} problem={problem} />}
      label={label}
      description={help}
      isChecked={value}
      isDisabled={isDisabled}
      onChange={(_, ticked) => onChange(ticked)}
    />
  );
}
