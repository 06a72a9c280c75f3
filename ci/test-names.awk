# Prints the names of the tests in the Rust files of one crate, which are given as ./PATH from the crate's root file.
# It relies on rustfmt's indentation, and can't see the tests that a macro names.

function module_of(file, module) {
  if (single) return ""
  if (file in included_by) return module_of(included_by[file]) "::" included_as[file]
  module = substr(file, 2)
  sub(/(\/(lib|main|mod))?\.rs$/, "", module)
  gsub(/\//, "::", module)
  return module
}

FNR == 1 { depth = 0 }

# A module with #[path] is named by the file that includes it.
/^#\[path = "/ {
  split($0, quoted, "\"")
  included = FILENAME
  sub(/[^\/]*$/, quoted[2], included)
}
included && /mod [a-z0-9_]+;$/ {
  included_by[included] = FILENAME
  included_as[included] = substr($NF, 1, length($NF) - 1)
  included = ""
}

# A module inside a file ends at the first brace with the same indentation.
/^ *(pub[^ ]* )?mod [a-z0-9_]+ \{$/ {
  depth++
  inner[depth] = inner[depth - 1] "::" $(NF - 1)
  closing[depth] = $0
  sub(/[^ ].*/, "}", closing[depth])
}
depth && $0 == closing[depth] { depth-- }

/^ *#\[(tokio::)?test[](]/ { is_test = 1 }
is_test && match($0, /fn [a-z0-9_]+/) {
  count++
  files[count] = FILENAME
  names[count] = inner[depth] "::" substr($0, RSTART + 3, RLENGTH - 3)
  is_test = 0
}

END { for (i = 1; i <= count; i++) print substr(module_of(files[i]) names[i], 3) }
