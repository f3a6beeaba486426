package ringfence;

import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.util.Objects;
import java.util.Set;
import ringfence.RingfenceException.Kind;

/** A decoded gRPC error. The reason is empty unless a member gave one. */
record Failure(Status.Code code, String reason, String message) {
  static final Set<String> SESSION_GONE = Set.of("SESSION_UNKNOWN", "SESSION_EXPIRED");

  static Failure of(Throwable error) {
    Status status = Status.fromThrowable(error);
    String message = Objects.toString(status.getDescription(), status.getCode().name());
    if (status.getCause() != null) {
      message = message.lines().findFirst().orElse("") + ": " + status.getCause().getMessage();
    }
    String reason = "";
    var details = StatusProto.fromStatusAndTrailers(status, Status.trailersFromThrowable(error));
    try {
      for (var detail : details.getDetailsList()) {
        if (detail.is(ErrorInfo.class)) {
          reason = detail.unpack(ErrorInfo.class).getReason();
        }
      }
    } catch (InvalidProtocolBufferException damaged) {
      message += "; its details are damaged";
    }
    return new Failure(status.getCode(), reason, message);
  }

  /** Returns an error that makes the client try again. */
  static StatusRuntimeException retry(String why) {
    return Status.UNAVAILABLE.withDescription(why).asRuntimeException();
  }

  /** Says why a probe failed. It suspects the settings only if they have never worked. */
  String diagnose(boolean isFirstContact) {
    if (code == Status.Code.UNIMPLEMENTED) {
      return "this isn't a member's client port; it may be the peer port, or another gRPC server";
    } else if (message.contains("not an SSL/TLS record")) {
      return "this port has no TLS, but caCert or RINGFENCE_CACERT is set";
    } else if (message.contains("INADEQUATE_SECURITY")) {
      return "this port requires TLS; set RINGFENCE_CACERT";
    } else if (message.contains("certificate_required")) {
      return "the member requires a client certificate; set RINGFENCE_CERT and RINGFENCE_CERT_KEY";
    } else if (message.contains("Received fatal alert")) {
      return "the member refused the handshake; check the client's certificate: " + message;
    } else if (message.matches("(?s).*(PKIX|No name matching|No subject alternative).*")) {
      return "the member's certificate doesn't fit RINGFENCE_CACERT or this address: " + message;
    } else if (isFirstContact && message.matches("(?is).*(http2|ssl|closed|reset|pipe).*")) {
      return message
          + " (is this a client port, and does it need RINGFENCE_CACERT or RINGFENCE_CERT?)";
    }
    return message;
  }

  /** Says why gRPC couldn't make a channel. */
  static String diagnoseChannel(RuntimeException error) {
    String text = error.toString();
    return text.matches("(?s).*(Provider|policy).*")
        ? text + " (if you merged jars into one, also merge their files in META-INF/services)"
        : text;
  }

  boolean isTransient() {
    return code == Status.Code.UNAVAILABLE || reason.equals("OVERLOADED") || isAmbiguous();
  }

  /** Whether the request may have taken effect. */
  boolean isAmbiguous() {
    return switch (code) {
      case UNKNOWN, DEADLINE_EXCEEDED, CANCELLED -> true;
      case UNAVAILABLE, INTERNAL -> reason.isEmpty();
      default -> false;
    };
  }

  boolean isStaleLogin() {
    return reason.equals("UNIDENTIFIED");
  }

  boolean isForbidden() {
    return code == Status.Code.PERMISSION_DENIED || code == Status.Code.UNAUTHENTICATED;
  }

  RuntimeException toException() {
    String text = message + " (" + (reason.isEmpty() ? code : reason) + ")";
    if (code == Status.Code.INVALID_ARGUMENT || reason.equals("REQUEST_TOO_LARGE")) {
      return new IllegalArgumentException(text);
    }
    Kind kind = reason.equals("REVISION_COMPACTED") ? Kind.COMPACTED : Kind.REFUSED;
    return new RingfenceException(isForbidden() ? Kind.FORBIDDEN : kind, reason, text, null);
  }
}
