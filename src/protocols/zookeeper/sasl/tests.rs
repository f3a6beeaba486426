use super::*;

/// The example in section 4 of RFC 2831.
const NONCE: &str = "OA6MG9tEQGm2hh";
const RESPONSE: &str = r#"charset=utf-8,username="chris",realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",
    nc=00000001,cnonce="OA6MHXh6VqTrRk",digest-uri="imap/elwood.innosoft.com",
    response=d388dad90d4bbd760a152321f2143af7,qop=auth"#;

fn users(options: &str) -> SaslUsers {
    SaslUsers::from_jaas("jaas.conf", &format!("Server {{ Module required {options}; }};")).unwrap()
}

fn respond(response: &str, users: &SaslUsers) -> Result<Step, Failure> {
    Exchange { nonce: Some(NONCE.to_owned()) }.step(response.as_bytes(), Some(users))
}

#[test]
fn the_example_of_the_rfc_logs_in_once() {
    let (users, mut exchange) = (users("user_chris=secret"), Exchange { nonce: Some(NONCE.to_owned()) });
    let done = Step { token: "rspauth=ea40f60335c427b5527b84dbabcdfffd".into(), user: Some("chris".into()) };
    assert_eq!(exchange.step(RESPONSE.as_bytes(), Some(&users)), Ok(done));
    assert_eq!(exchange.step(RESPONSE.as_bytes(), Some(&users)), Err(Failure::OtherMechanism));
    assert_eq!(exchange.step(b"", Some(&users)).unwrap().user, None);
    assert_eq!(exchange.step(RESPONSE.as_bytes(), Some(&users)), Err(Failure::Malformed), "its nonce is old");
}

#[test]
fn a_wrong_response_fails_with_its_cause() {
    assert_eq!(respond(RESPONSE, &users("user_chris=other")), Err(Failure::WrongPassword("chris".into())));
    assert_eq!(respond(RESPONSE, &users("user_bob=secret")), Err(Failure::UnknownUser("chris".into())));
    let users = users("user_chris=secret");
    for wrong in [RESPONSE.replace("qop=auth", "qop=auth-conf"), format!("{RESPONSE},username=root")] {
        assert_eq!(respond(&wrong, &users), Err(Failure::Malformed));
    }
    for end in 0..RESPONSE.find(",qop").unwrap() {
        assert!(respond(&RESPONSE[..end], &users).is_err(), "{end}");
    }
    assert_eq!(Exchange::default().step(b"", None), Err(Failure::NoUsers));
}

#[test]
fn only_the_server_section_of_a_jaas_file_counts() {
    let text = r#"
        QuorumServer { Module required user_peer="1"; };
        Server{ // user_old="2"
            org.apache.zookeeper.server.auth.DigestLoginModule required /* user_gone="3" */
            user_kafka = "a \"b\" // };"
            user_super_duper='5';
        };
        Client { Module required user_client="6"; };"#;
    let users = SaslUsers::from_jaas("jaas.conf", text).unwrap();
    assert_eq!((users.password("kafka"), users.password("super_duper")), (Some("a \"b\" // };"), Some("5")));
    assert!(!["peer", "old", "gone", "client"].iter().any(|user| users.has(user)));
    assert!(!format!("{users:?}").contains('5'));
    for wrong in ["", "Server { user_a=\"hunter2 };", "Server { user_a=\"\"; };", "Server { user_a=\"${hunter2}\"; };"]
    {
        assert!(!SaslUsers::from_jaas("jaas.conf", wrong).unwrap_err().contains("hunter2"));
    }
}
