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
import { useId } from "react";

interface Control<T> {
  label: string;
  value: T;
  onChange: (value: T) => void;
}

export function Field({
  label,
  help,
  problem,
  onChange,
  ...input
}: Control<string> & { help?: string; problem?: string } & Pick<
    TextInputProps,
    "type" | "placeholder" | "min" | "max"
  >) {
  const [id, note] = [useId(), problem ?? help];
  return (
    <FormGroup label={label} fieldId={id}>
      <TextInput
        id={id}
        autoComplete="off"
        autoCapitalize="off"
        spellCheck={false}
        validated={problem ? "error" : "default"}
        aria-describedby={note && `${id}-help`}
        onChange={(_, text) => onChange(text)}
        {...input}
      />
      {note && (
        <FormHelperText>
          <HelperText id={`${id}-help`}>
            <HelperTextItem variant={problem ? "error" : "default"}>{note}</HelperTextItem>
          </HelperText>
        </FormHelperText>
      )}
    </FormGroup>
  );
}

/** `options` has a label for each value. */
export function Select({ label, value, options, onChange }: Control<string> & { options: [string, string][] }) {
  const id = useId();
  return (
    <FormGroup label={label} fieldId={id}>
      <FormSelect id={id} value={value} onChange={(_, picked) => onChange(picked)}>
        {options.map(([option, text]) => (
          <FormSelectOption key={option} value={option} label={text} />
        ))}
      </FormSelect>
    </FormGroup>
  );
}

/** `options` has a label and a description for each value. */
export function Choice<T extends string>({
  label,
  value,
  options,
  onChange,
}: Control<T> & { options: Record<T, [string, string]> }) {
  const id = useId();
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
    </FormGroup>
  );
}

export function Tick({
  label,
  help,
  value,
  onChange,
  isDisabled,
}: Control<boolean> & { help?: string; isDisabled?: boolean }) {
  return (
    <Checkbox
      id={useId()}
      label={label}
      description={help}
      isChecked={value}
      isDisabled={isDisabled}
      onChange={(_, ticked) => onChange(ticked)}
    />
  );
}
