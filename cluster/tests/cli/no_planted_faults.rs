//! The command line that users get has no way to switch a planted fault on.

#[test]
fn the_program_does_not_know_the_variable_of_planted_faults() {
    let program = std::fs::read(env!("CARGO_BIN_EXE_quorate")).unwrap();
    let holds = |name: &str| memchr::memmem::find(&program, name.as_bytes()).is_some();
    assert!(holds("QUORATE_ENDPOINTS"), "names of variables can be found in a program");
    assert!(!holds("QUORATE_PLANTED"));
}
