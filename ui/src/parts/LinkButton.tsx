import { Button, type ButtonProps } from "@patternfly/react-core";
import { useLinkClickHandler } from "react-router";

interface Props extends Pick<ButtonProps, "variant" | "size" | "children"> {
  to: string;
  onFollow?: () => void;
}

/** A link to a page that looks like a button. */
export function LinkButton({ to, onFollow, ...rest }: Props) {
  const follow = useLinkClickHandler<HTMLButtonElement>(to);
  const onClick: typeof follow = (event) => {
    onFollow?.();
    follow(event);
  };
  return <Button {...rest} component="a" href={to} onClick={onClick} />;
}
